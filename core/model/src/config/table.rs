//! The notation of the tables of keys. One row says everything about a key:
//!
//! ```text
//! key("num.replica.fetchers", Int, Some("1"), AtLeast(1), ClusterWide, Implemented)
//!     .text("The number of fetcher threads per source broker.")
//!     => NUM_REPLICA_FETCHERS: Key<usize>;
//! ```
//!
//! The columns are the name, the type, the default, the valid values, how Kafka lets the value change at run
//! time, and the [`Effect`] in minikafka. A row that ends with `=> NAME: TYPE` also declares the constant in
//! [`keys`](super::keys) by which code reads the key.

use super::key::{Check, KeyDef, Kind, Update};

/// What setting a key does in minikafka.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// The key works. `tests/e2e/configuration/test_config_coverage.py` requires a test of its behaviour.
    Implemented,
    /// The key works, but a change needs a restart, although Kafka can apply it at run time.
    ReadAtStart,
    /// The key is accepted with a warning. `REASONS` in `effect.rs` says why it has no effect.
    Ignored,
}

/// The unit of a broker key, relative to the topic key that it supplies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Same,
    Minutes,
    Hours,
}

/// Everything about one key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) definition: KeyDef,
    pub(super) effect: Effect,
    /// The description for DescribeConfigs and the manual.
    pub(super) text: Option<&'static str>,
    /// Whether Kafka omits this broker key from DescribeConfigs unless it is set.
    pub(super) is_internal: bool,
    /// The broker keys that supply the default of this topic key, highest precedence first.
    pub(super) broker_defaults: &'static [(&'static str, Unit)],
}

/// Starts a row.
pub(super) const fn key(
    name: &'static str,
    kind: Kind,
    default: Option<&'static str>,
    check: Check,
    update: Update,
    effect: Effect,
) -> Row {
    let definition = KeyDef { name, kind, default, check, update };
    Row { definition, effect, text: None, is_internal: false, broker_defaults: &[] }
}

impl Row {
    /// Sets the key's description. Only a broker key without effect may lack a description.
    pub(super) const fn text(self, text: &'static str) -> Row {
        Row { text: Some(text), ..self }
    }

    /// Omits the broker key from DescribeConfigs unless it is set.
    pub(super) const fn internal(self) -> Row {
        Row { is_internal: true, ..self }
    }

    /// Names the broker keys that supply the topic key's default, highest precedence first.
    pub(super) const fn default_from(self, broker_defaults: &'static [(&'static str, Unit)]) -> Row {
        Row { broker_defaults, ..self }
    }

    pub(super) fn has_effect(&self) -> bool {
        self.effect != Effect::Ignored
    }
}

/// Looks up a key in a table, which is sorted by name.
pub(super) fn find_row(table: &'static [Row], name: &str) -> Option<&'static Row> {
    let index = table.binary_search_by(|row| row.definition.name.cmp(name)).ok()?;
    Some(&table[index])
}

/// Declares `ROWS`, and a module `constants` with the constants that the rows name.
macro_rules! key_table {
    ($(
        key($name:literal $(, $column:expr)+)
            $(.$method:ident($($argument:expr)?))*
            $(=> $constant:ident: $type:ty)?;
    )*) => {
        pub(super) static ROWS: &[$crate::config::table::Row] =
            &[$(key($name $(, $column)+) $(.$method($($argument)?))*),*];

        #[allow(unused_imports, reason = "no table uses all the types")]
        pub(super) mod constants {
            use std::time::Duration;

            use $crate::config::typed_key::{Key, List, Text, TopicKey};

            $($(pub const $constant: $type = <$type>::new($name);)?)*
        }
    };
}
pub(super) use key_table;
