//! Rules for key names and addresses that client and server configuration share.

use core::net::Ipv6Addr;

/// Whether `name` could be a key of some program, as opposed to a line of JSON, XML or other text.
pub fn is_key_like(name: &str) -> bool {
    name.starts_with(char::is_alphanumeric) && name.chars().all(|c| c.is_alphanumeric() || "._-".contains(c))
}

/// Returns the known key that `name` most likely misspells.
///
/// Case, the choice of separator, a `KAFKA_` prefix and a missing or wrong time unit are ignored. Only a few
/// edits are allowed, because keys of vendors and of older Kafka versions resemble current ones.
pub fn misspelled_key<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase().replace(['_', '-'], ".");
    let name = name.strip_prefix("kafka.").unwrap_or(&name);
    let stem =
        [".days", ".weeks", ".seconds"].iter().find_map(|unit| name.strip_suffix(unit)).unwrap_or(name);
    let candidates = known.into_iter().filter_map(|key| {
        // A missing or wrong time unit counts as one edit.
        if key.strip_suffix(".ms") == Some(stem) {
            return Some((1, key));
        }
        // A longer key may have more typos.
        let allowed_edits = match key.len() {
            ..6 => 1,
            6..24 => 2,
            _ => 3,
        };
        // Skip the costly comparison for a name that is far too long to match.
        if name.len() > 2 * key.len() {
            return None;
        }
        let distance = strsim::osa_distance(name, key);
        (distance <= allowed_edits).then_some((distance, key))
    });
    // Choose the fewest edits, and the first key in alphabetical order if there is a tie.
    candidates.min().map(|(_, key)| key)
}

/// Splits `[scheme://]host:port[/]` into host and port. The host may be empty.
///
/// As in Kafka, the scheme is ignored and the brackets around an IPv6 address are optional.
pub fn split_address(text: &str) -> Option<(&str, u16)> {
    let text = text
        .split_once("://")
        .map_or(text, |(scheme, rest)| if is_key_like(scheme.trim()) { rest } else { text });
    let (host, port) = text.trim().trim_end_matches('/').rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') && host.parse::<Ipv6Addr>().is_err() => return None,
        None => host,
    };
    Some((host, port.parse().ok()?))
}

/// Returns the value of `log.dirs` that names exactly this directory, even if it has commas.
pub fn log_dirs_value(directory: &str) -> String {
    directory.replace(',', r"\,")
}

/// Splits `log.dirs` into its directories. `\,` stands for a comma within a name. Any other backslash is an
/// ordinary character.
pub fn split_log_dirs(value: &str) -> Vec<String> {
    let mut directories = Vec::new();
    let mut name = String::new();
    for part in value.split(',') {
        match part.strip_suffix('\\') {
            Some(start) => name.extend([start, ","]),
            None => directories.push(std::mem::take(&mut name) + part),
        }
    }
    // If the value ends with a backslash, the loop has taken it for an escaped comma and left the last name
    // unfinished. Put the backslash back.
    directories.extend(name.strip_suffix(',').map(|start| format!("{start}\\")));
    directories.iter().map(|it| it.trim().to_owned()).filter(|it| !it.is_empty()).collect()
}

/// Checks that a PEM value has its `-----END` line. That line is missing if the lines of the value were not
/// joined with backslashes. The remaining lines, which may hold a private key, would then be reported as
/// unknown keys.
///
/// # Errors
/// The `-----END` line is missing. The message does not quote the value.
pub fn check_pem_value(key: &str, value: &str) -> Result<(), String> {
    if value.matches("-----BEGIN ").count() > value.matches("-----END ").count() {
        return Err(format!("{key} has no -----END line; end each line but the last with a backslash"));
    }
    Ok(())
}

/// The parts of `listener.name.LISTENER.[MECHANISM.]KEY`.
#[derive(Debug, Clone, Copy)]
pub(super) struct ListenerKey<'a> {
    pub(super) listener: &'a str,
    pub(super) mechanism: Option<&'a str>,
    pub(super) key: &'a str,
}

impl ListenerKey<'_> {
    /// Splits a key into its parts. Returns `None` if it has no listener prefix.
    pub(super) fn parse(name: &str) -> Option<ListenerKey<'_>> {
        let (listener, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
        Some(match rest.split_once('.') {
            Some((mechanism @ ("plain" | "scram-sha-256" | "scram-sha-512" | "oauthbearer"), key)) => {
                ListenerKey { listener, mechanism: Some(mechanism), key }
            }
            _ => ListenerKey { listener, mechanism: None, key: rest },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_directory_can_be_named_in_log_dirs() {
        for directory in ["/a", "/a, Inc/b", "/a,/b", "/,,a", r"/a\,b", r"/a\\,b", r"/a\b", r"/a\", "/a,"] {
            assert_eq!(split_log_dirs(&log_dirs_value(directory)), [directory]);
        }
        assert_eq!(split_log_dirs(" /a , /b,"), ["/a", "/b"]);
    }
}
