//! Keeps a read at the log end for the moment in which the partition's other consumers want it too.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use minikafka_storage::TailCache;

const KEEP_FOR: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct SharedReads {
    cache: TailCache,
    will_be_cleared: AtomicBool,
}

impl SharedReads {
    pub(super) fn with_cache<T>(self: &Arc<Self>, read: impl FnOnce(&TailCache) -> T) -> T {
        let result = read(&self.cache);
        if !self.will_be_cleared.swap(true, Ordering::AcqRel) {
            let this = Arc::clone(self);
            tokio::spawn(async move {
                tokio::time::sleep(KEEP_FOR).await;
                this.will_be_cleared.store(false, Ordering::Release);
                this.cache.clear();
            });
        }
        result
    }
}
