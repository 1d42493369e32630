//! The names of earlier releases.
//!
//! Enums, traits, tuple structs and functions are re-exported, because an alias could not replace them in
//! every use.

#[deprecated(note = "renamed to `DiagnosticFuture`")]
pub type Inquired = crate::DiagnosticFuture;
#[deprecated(note = "renamed to `DiagnosticQuery`")]
pub use crate::DiagnosticQuery as Inquiry;
#[deprecated(note = "renamed to `HttpHandler`")]
pub use crate::HttpHandler as Surface;
#[deprecated(note = "renamed to `RecordedEvent`")]
pub type Told<E> = crate::RecordedEvent<E>;
