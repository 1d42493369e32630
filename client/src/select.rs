//! `tokio::select!`, which in tests draws its first branch from the simulation's seed.

#[cfg(not(test))]
macro_rules! select {
    ($($branches:tt)*) => { tokio::select! { $($branches)* } };
}

/// Like `tokio::select!`, but draws the first branch to poll from `fastrand`, which the simulation seeds.
///
/// tokio's own generator can be seeded only with `--cfg tokio_unstable`. So this uses the internal form of
/// tokio's macro, which takes the number of the first branch and defines `BRANCHES`.
#[cfg(test)]
macro_rules! select {
    (biased; $($branches:tt)*) => { tokio::select! { biased; $($branches)* } };
    ($($branches:tt)*) => { tokio::select!(@{ start={ fastrand::u32(..BRANCHES) }; () } $($branches)*) };
}
