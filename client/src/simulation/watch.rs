//! tokio's `watch`, which spreads its receivers over several lists at random, and wakes them list by list. Here the
//! seed chooses the lists.

use std::ops::Deref;
use std::sync::Arc;

use futures::FutureExt;
use tokio::sync::Notify;
use tokio::sync::watch::{self, error::RecvError};
use tokio::task::coop::unconstrained;

pub(crate) fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

/// As many as tokio has.
const LISTS: usize = 8;

#[derive(Debug, Default)]
struct Changes(Arc<[Notify; LISTS]>);

impl Changes {
    fn notify(&self) {
        self.0.iter().for_each(Notify::notify_waiters);
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.notify();
    }
}

#[derive(Debug, Default)]
pub(crate) struct Sender<T> {
    inner: watch::Sender<T>,
    /// Dropped after `inner`, so that the receivers find the channel closed.
    changes: Changes,
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Sender<T> {
        Sender { inner: watch::Sender::new(value), changes: Changes::default() }
    }

    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { inner: self.inner.subscribe(), changes: self.changes.0.clone() }
    }

    pub(crate) fn borrow(&self) -> watch::Ref<'_, T> {
        self.inner.borrow()
    }

    pub(crate) fn send_if_modified(&self, modify: impl FnOnce(&mut T) -> bool) -> bool {
        let is_modified = self.inner.send_if_modified(modify);
        if is_modified {
            self.changes.notify();
        }
        is_modified
    }

    pub(crate) fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        self.inner.send_modify(modify);
        self.changes.notify();
    }

    pub(crate) fn send_replace(&self, value: T) {
        self.send_modify(|current| *current = value);
    }
}

#[derive(Debug)]
pub(crate) struct Receiver<T> {
    inner: watch::Receiver<T>,
    changes: Arc<[Notify; LISTS]>,
}

impl<T> Deref for Receiver<T> {
    type Target = watch::Receiver<T>;

    fn deref(&self) -> &watch::Receiver<T> {
        &self.inner
    }
}

impl<T> Receiver<T> {
    pub(crate) fn borrow_and_update(&mut self) -> watch::Ref<'_, T> {
        self.inner.borrow_and_update()
    }

    pub(crate) fn mark_unchanged(&mut self) {
        self.inner.mark_unchanged();
    }

    pub(crate) async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            let change = self.changes[fastrand::usize(..LISTS)].notified();
            if let Some(result) = unconstrained(self.inner.changed()).now_or_never() {
                return result;
            }
            change.await;
        }
    }

    pub(crate) async fn wait_for(&mut self, mut condition: impl FnMut(&T) -> bool) -> Result<(), RecvError> {
        while !condition(&self.inner.borrow_and_update()) {
            self.changed().await?;
        }
        Ok(())
    }
}
