//! Fault injection for the simulated disk.

use std::collections::BTreeMap;
use std::io;

use crate::error::EMFILE;

/// Kinds of operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SimOp {
    Open,
    Create,
    Read,
    Write,
    SetLen,
    Allocate,
    Sync,
    SyncDir,
    List,
    Rename,
    Remove,
}

/// How an operation fails. A write that fails has written half of its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SimFault {
    /// The device reports an error (EIO).
    Io,
    /// No space is left (ENOSPC).
    NoSpace,
    /// The process dies here: this and every later operation fails, until a crash is declared.
    Crash,
    /// The quota is exceeded (EDQUOT).
    Quota,
    /// The process has no file descriptor left (EMFILE).
    NoDescriptors,
}

impl SimFault {
    fn error(self) -> io::Error {
        match self {
            SimFault::Io => io::Error::other("input/output error (simulated)"),
            SimFault::NoSpace => io::Error::from(io::ErrorKind::StorageFull),
            SimFault::Quota => io::Error::from(io::ErrorKind::QuotaExceeded),
            SimFault::NoDescriptors => io::Error::from_raw_os_error(EMFILE),
            SimFault::Crash => io::Error::other("the process is dead (simulated)"),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    count: u64,
    at: BTreeMap<u64, SimFault>,
    next: BTreeMap<SimOp, SimFault>,
    dead: bool,
    /// Fails every operation that needs the resource that this fault lacks.
    pub(super) exhausted: Option<SimFault>,
}

impl Faults {
    pub(super) fn at(&mut self, nth: u64, fault: SimFault) {
        self.at.insert(self.count + nth, fault);
    }

    pub(super) fn next(&mut self, op: SimOp, fault: SimFault) {
        self.next.insert(op, fault);
    }

    pub(super) fn clear(&mut self) {
        self.at.clear();
        self.next.clear();
        self.dead = false;
    }

    /// Whether the process died of one of them.
    pub(super) fn dead(&self) -> bool {
        self.dead
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn check(&mut self, op: SimOp) -> io::Result<()> {
        self.count += 1;
        if self.dead {
            return Err(SimFault::Crash.error());
        }
        match (self.exhausted, op) {
            (
                Some(fault @ SimFault::NoDescriptors),
                SimOp::Open | SimOp::Create | SimOp::List | SimOp::SyncDir,
            )
            | (
                Some(fault @ (SimFault::NoSpace | SimFault::Quota)),
                SimOp::Create | SimOp::Write | SimOp::Allocate,
            ) => {
                return Err(fault.error());
            }
            _ => {}
        }
        let Some(fault) = self.at.remove(&self.count).or_else(|| self.next.remove(&op)) else {
            return Ok(());
        };
        self.dead = fault == SimFault::Crash;
        Err(fault.error())
    }
}
