//! Starts named threads and runtimes. Each inherits the [`PanicScope`] of the thread that starts it, so that
//! a panic in an embedded node stops that node alone.

use std::future::Future;
use std::io;
use std::thread::JoinHandle;

use tokio::runtime::Builder;

use crate::PanicScope;

/// Starts a thread. Linux shows the first 15 bytes of its name.
///
/// # Errors
/// The operating system cannot start another thread.
pub fn spawn_named<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let scope = PanicScope::current();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _entered = scope.as_ref().map(PanicScope::enter);
        work()
    })
}

/// Starts a thread that runs one future on its own single-threaded tokio runtime.
///
/// After a panic anywhere in the scope, the future and all tasks are dropped and `join` returns an error.
///
/// # Errors
/// Threads or file descriptors are exhausted.
pub fn block_on_thread<F, T>(
    name: &str,
    future: impl FnOnce() -> F + Send + 'static,
) -> io::Result<JoinHandle<T>>
where
    F: Future<Output = T>,
    T: Send + 'static,
{
    block_on_threads(name, 1, future)
}

/// Like [`block_on_thread`], with spawned tasks spread over `workers` threads.
///
/// # Errors
/// Threads or file descriptors are exhausted.
pub fn block_on_threads<F, T>(
    name: &str,
    workers: usize,
    future: impl FnOnce() -> F + Send + 'static,
) -> io::Result<JoinHandle<T>>
where
    F: Future<Output = T>,
    T: Send + 'static,
{
    let mut unstarted = Unstarted::new(name, workers)?;
    spawn_named(name, move || {
        let runtime = unstarted.take();
        let result = runtime.block_on(async {
            let Some(scope) = PanicScope::current() else { return Ok(future().await) };
            tokio::select! {
                biased;
                message = scope.wait() => Err(message),
                output = future() => Ok(output),
            }
        });
        drop(runtime);
        result.unwrap_or_else(|message| std::panic::resume_unwind(Box::new(message)))
    })
}

/// Holds a runtime until its thread takes it.
///
/// If that thread fails to start, the caller drops the runtime. A plain drop panics when the caller is itself
/// a task, so this wrapper shuts the runtime down in the background instead.
pub(crate) struct Unstarted(Option<tokio::runtime::Runtime>);

impl Unstarted {
    pub(crate) fn new(name: &str, workers: usize) -> io::Result<Unstarted> {
        let mut builder =
            if workers > 1 { Builder::new_multi_thread() } else { Builder::new_current_thread() };
        if workers > 1 {
            builder.worker_threads(workers);
        }
        let scope = PanicScope::current();
        builder
            .thread_name(name)
            .enable_all()
            .on_thread_start(move || PanicScope::set_current(scope.clone()));
        Ok(Unstarted(Some(builder.build()?)))
    }

    pub(crate) fn take(&mut self) -> tokio::runtime::Runtime {
        self.0.take().expect("only the runtime's thread takes it")
    }
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[test]
    fn a_panic_anywhere_stops_its_own_scope_only() {
        let sources: [fn(); 4] = [
            || panic!("broken"),
            || drop(tokio::spawn(async { panic!("broken") })),
            || drop(tokio::task::spawn_blocking(|| panic!("broken"))),
            || drop(spawn_named("a-name-longer-than-linux-shows", || panic!("broken"))),
        ];
        let other = PanicScope::current_or_new();
        for (source, workers) in sources.into_iter().flat_map(|source| [(source, 1), (source, 2)]) {
            let scope = PanicScope::current_or_new();
            let _entered = scope.enter();
            let sibling = block_on_thread("sibling", pending::<()>).expect("starts");
            let failing = block_on_threads("failing", workers, move || {
                source();
                pending::<()>()
            });
            assert!(failing.expect("starts").join().is_err() && sibling.join().is_err());
            assert!(scope.message().is_some_and(|it| it.contains("threads.rs") && it.ends_with("broken")));
        }
        assert_eq!(other.message(), None);
    }
}
