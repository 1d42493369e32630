//! The loops over records of `minikafka produce` and `minikafka consume`.
//!
//! They are here because a release build optimises this crate and not `cli`. Each loop returns a boxed future: an
//! `async fn` would be compiled in the crate that awaits it.

mod json;
mod printer;
mod read;
mod template;
mod write;

pub use printer::Printer;
pub use read::{ReadError, Reading};
pub use write::{LineFormat, Writing};
