//! Reads the SCRAM credentials that a new cluster starts with.

use minikafka_metadata::Record;
use minikafka_model::scram::{InvalidPasswordSpec, PasswordSpec, ScramMechanism};
use minikafka_security::{random_token, scram};

/// The config key that lists the credentials.
pub(crate) const KEY: &str = "minikafka.initial.scram.credentials";

/// An invalid entry. It is identified by its position, because its text holds a password.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidEntry {
    #[error("{KEY}: entry {0} must have the form SCRAM-SHA-256=[name=admin,password=secret]")]
    Form(usize),
    #[error("{KEY}: entry {0}: {1}")]
    Field(usize, InvalidPasswordSpec),
}

/// Parses entries that are separated by semicolons, and hashes each password with a new salt.
pub(crate) fn records(text: &str) -> Result<Vec<Record>, InvalidEntry> {
    // A password may contain a semicolon, so only `];` ends an entry.
    let entries = text.trim().split_inclusive("];");
    entries.zip(1..).map(|(entry, position)| parse_entry(entry, position)).collect()
}

/// Parses one entry, such as `SCRAM-SHA-256=[name=admin,password=secret]`. `position` counts from 1.
fn parse_entry(entry: &str, position: usize) -> Result<Record, InvalidEntry> {
    let malformed = || InvalidEntry::Form(position);
    let entry = entry.trim().trim_end_matches(';').strip_suffix(']').ok_or_else(malformed)?;
    let (mechanism, fields) = entry.split_once("=[").ok_or_else(malformed)?;
    let mechanism = ScramMechanism::from_name(mechanism).ok_or_else(malformed)?;

    // If entries are separated by anything but a semicolon, the next one would become part of the password.
    if fields.contains("SCRAM-SHA-") {
        return Err(malformed());
    }
    let spec = PasswordSpec::parse(fields).map_err(|error| InvalidEntry::Field(position, error))?;
    if spec.name.is_empty() {
        return Err(malformed());
    }

    let salt = random_token().into_bytes();
    let salted = scram::salted_password(mechanism, spec.password.as_bytes(), &salt, spec.iterations);
    let credential = scram::credential(mechanism, &salted, salt, spec.iterations);
    Ok(Record::ScramCredential { user: spec.name.to_owned(), mechanism, credential })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_entry_is_reported_by_position() {
        let valid = "SCRAM-SHA-512=[password=a;b,c=d,name=x]";
        assert_eq!(records(&format!("{valid}; {valid};")).unwrap().len(), 2);
        assert_eq!(records(&format!("{valid},{valid}")), Err(InvalidEntry::Form(1)));
        assert_eq!(records(&format!("{valid};SCRAM-SHA-256=[password=p]")), Err(InvalidEntry::Form(2)));
        let too_few = records("SCRAM-SHA-256=[name=x,password=p,iterations=1]");
        assert_eq!(too_few, Err(InvalidEntry::Field(1, InvalidPasswordSpec::Iterations)));
    }
}
