//! Keys whose names and types are checked at compile time.

use std::marker::PhantomData;
use std::time::Duration;

use super::key::{KeyDef, Kind};
use super::resolved::Resolved;
use super::table::Row;
use super::{broker_keys, minikafka_keys, topic_keys};

/// A broker or controller key that is read as a `T`. The constants are in [`keys`](super::keys).
#[derive(Debug)]
pub struct Key<T> {
    name: &'static str,
    read_as: PhantomData<T>,
}

// A derive would require `T: Copy`.
impl<T> Copy for Key<T> {}

impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T: Setting> Key<T> {
    /// Creates a typed key, and checks its name and type against the tables.
    ///
    /// # Panics
    /// If the key does not exist or cannot be read as a `T`. In a constant, that is a compile error:
    ///
    /// ```compile_fail
    /// # use minikafka_model::config::Key;
    /// const TYPO: Key<usize> = Key::new("num.replica.fetcher");
    /// ```
    ///
    /// ```compile_fail
    /// # use minikafka_model::config::Key;
    /// const WRONG_TYPE: Key<bool> = Key::new("num.replica.fetchers");
    /// ```
    pub const fn new(name: &'static str) -> Key<T> {
        let key = match find(broker_keys::ROWS, name) {
            Some(key) => key,
            None => find(minikafka_keys::ROWS, name).expect("there is no such key"),
        };
        assert!(T::KINDS & (1 << key.kind as u16) != 0, "the key has another type");
        assert!(T::OPTIONAL || key.default.is_some(), "the key has no default");
        Key { name, read_as: PhantomData }
    }

    pub const fn name(&self) -> &'static str {
        self.name
    }
}

/// A topic key. The constants are in [`keys::topic`](super::keys::topic).
#[derive(Debug, Clone, Copy)]
pub struct TopicKey(&'static str);

impl TopicKey {
    /// Creates a topic key, and checks its name against the table.
    ///
    /// # Panics
    /// If the key does not exist.
    pub const fn new(name: &'static str) -> TopicKey {
        TopicKey(find(topic_keys::ROWS, name).expect("there is no such topic key").name)
    }

    pub const fn name(self) -> &'static str {
        self.0
    }
}

/// Looks up a key at compile time, where neither iterators nor `==` on strings are available.
const fn find(mut table: &'static [Row], name: &str) -> Option<&'static KeyDef> {
    while let [Row { definition: key, .. }, rest @ ..] = table {
        // Strip the common prefix of the two names. They are equal if nothing is left of either.
        let mut key_rest = key.name.as_bytes();
        let mut name_rest = name.as_bytes();
        while let ([key_byte, key_tail @ ..], [name_byte, name_tail @ ..]) = (key_rest, name_rest)
            && *key_byte == *name_byte
        {
            key_rest = key_tail;
            name_rest = name_tail;
        }
        if key_rest.is_empty() && name_rest.is_empty() {
            return Some(key);
        }
        table = rest;
    }
    None
}

/// A type that a key can be read as.
pub trait Setting {
    /// What [`Resolved::get`] returns for such a key.
    type Value<'a>;
    /// The [`Kind`]s of keys that can be read as this type, as a bit set with the bit `1 << kind` for each.
    const KINDS: u16;
    /// Whether a key without a default can be read as this type.
    const OPTIONAL: bool = false;

    fn read<'a>(config: &'a Resolved, name: &str) -> Self::Value<'a>;
}

/// Reads any key as text, which is `None` if it is null or empty.
#[derive(Debug, Clone, Copy)]
pub struct Text;

/// Reads the items of a list.
#[derive(Debug, Clone, Copy)]
pub struct List;

/// The [`Setting::KINDS`] of all integer keys.
const NUMBERS: u16 = 1 << Kind::Short as u16 | 1 << Kind::Int as u16 | 1 << Kind::Long as u16;

/// Implements [`Setting`]. A row has the type, its `Value`, `KINDS` and `OPTIONAL`, and the function that
/// reads it.
macro_rules! settings {
    ($($type:ty => $value:ty, $kinds:expr, optional: $optional:literal, $read:expr;)*) => {$(
        impl Setting for $type {
            type Value<'a> = $value;
            const KINDS: u16 = $kinds;
            const OPTIONAL: bool = $optional;

            fn read<'a>(config: &'a Resolved, name: &str) -> Self::Value<'a> {
                $read(config, name)
            }
        }
    )*};
}

settings! {
    bool => bool, 1 << Kind::Boolean as u16, optional: false, Resolved::flag;
    i64 => i64, NUMBERS, optional: false, Resolved::int;
    Option<i64> => Option<i64>, NUMBERS, optional: true, Resolved::maybe_int;
    usize => usize, NUMBERS, optional: false, Resolved::size;
    Duration => Duration, NUMBERS, optional: false, duration;
    f64 => f64, 1 << Kind::Double as u16, optional: false, Resolved::fraction;
    Text => Option<&'a str>, u16::MAX, optional: true, Resolved::text;
    List => Vec<&'a str>, 1 << Kind::List as u16, optional: true, Resolved::list;
}

/// Reads a duration, in seconds if the key's name ends with `.seconds` and otherwise in milliseconds.
fn duration(config: &Resolved, name: &str) -> Duration {
    if name.ends_with(".seconds") { config.seconds(name) } else { config.millis(name) }
}

impl Resolved {
    /// The value of a key. Negative sizes and durations are 0.
    pub fn get<T: Setting>(&self, key: Key<T>) -> T::Value<'_> {
        T::read(self, key.name)
    }
}
