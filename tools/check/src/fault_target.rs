//! The topic, group or transactional id that a step of a schedule names.

use std::fmt;

/// What a fault is aimed at.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Topic(String),
    Group(String),
    TransactionalId(String),
}

impl Target {
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
            Self::TransactionalId(_) => "transactional-id",
        }
    }

    pub(crate) fn name(&self) -> &String {
        let (Self::Topic(name) | Self::Group(name) | Self::TransactionalId(name)) = self;
        name
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}
