//! Deprecated aliases, which keep the public names of earlier releases working.
//!
//! Enums, traits, tuple structs and functions are re-exported, because an alias could not replace them in
//! every use.

#[deprecated(note = "renamed to `DecisionContext`")]
pub type Moment = crate::DecisionContext;
#[deprecated(note = "renamed to `NewTopicMetadata`")]
pub type NewTopicFacts = crate::NewTopicMetadata;
#[deprecated(note = "renamed to `PartitionUpdate`")]
pub type Wish = crate::PartitionUpdate;
#[deprecated(note = "renamed to `Response`")]
pub use crate::Response as Answer;
#[deprecated(note = "renamed to `SeededRng`")]
pub type Dice = crate::SeededRng;
