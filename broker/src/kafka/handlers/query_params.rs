//! The parameters of a diagnostic query, which arrives in an ApiVersions request (see `diagnostics.rs`).

use std::collections::BTreeMap;

/// The values of a query's parameters, by name.
pub(super) type Params = BTreeMap<String, String>;

/// Parses a required parameter. The error is a message for the client.
pub(super) fn param<T: std::str::FromStr>(params: &Params, name: &str) -> Result<T, String> {
    let value = params.get(name).and_then(|value| value.parse().ok());
    value.ok_or_else(|| format!("parameter '{name}' is missing or invalid"))
}
