//! What all commands share: failures and exit codes, connection flags, output formats.
