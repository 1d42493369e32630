//! Text in English and Chinese, and helpers that build sentences. An observation accepts only a [`Text`], so
//! no rule can omit a language.

use std::fmt::Display;
use std::ops::{Add, AddAssign};

/// The most items of a list that a sentence names. The others are only counted.
pub(crate) const MAX_LISTED: usize = 5;

/// Some sentences, or a part of one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Text {
    pub(crate) en: String,
    pub(crate) zh: String,
}

impl Text {
    pub(crate) fn new(en: impl Into<String>, zh: impl Into<String>) -> Text {
        Text { en: en.into(), zh: zh.into() }
    }

    /// The words "at least " to put before a number that is only a lower limit, or else nothing.
    pub(crate) fn at_least(is_lower_limit: bool) -> Text {
        if is_lower_limit { Text::new("at least ", "至少 ") } else { Text::default() }
    }
}

impl AddAssign for Text {
    fn add_assign(&mut self, next: Text) {
        self.en += &next.en;
        self.zh += &next.zh;
    }
}

impl Add for Text {
    type Output = Text;

    fn add(mut self, next: Text) -> Text {
        self += next;
        self
    }
}

/// Like [`some_names`](crate::some_names), in Chinese.
pub(crate) fn some_names_zh<T: Display>(list: &[T]) -> String {
    let listed = Vec::from_iter(list.iter().take(MAX_LISTED).map(ToString::to_string));
    match list.len() - listed.len() {
        0 => listed.join("、"),
        others => format!("{} 及另外 {others} 个", listed.join("、")),
    }
}

/// Formats a count with its noun, as in `1 record` or `2 records`. A negative count is shown as 0.
pub(crate) fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    match count.try_into().unwrap_or(0) {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

pub(crate) fn capitalized(mut sentence: String) -> String {
    if let Some(first) = sentence.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    sentence
}

/// The sentence "The same holds for 2 other partitions." for a `count` of 3, which includes the partition
/// that was described. It is empty if there are no others.
pub(crate) fn same_for_rest(count: usize) -> Text {
    match count {
        0 | 1 => Text::default(),
        _ => Text::new(
            format!(" The same holds for {}.", counted(count - 1, "other partition")),
            format!("另有 {} 个分区也是如此。", count - 1),
        ),
    }
}
