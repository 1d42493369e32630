//! The settings of one share group that a partition leader applies.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};
use minikafka_metadata::Image;
use minikafka_model::config::GroupKey;

use crate::config::GroupConfig;

/// `share.auto.offset.reset`: where a group starts in a partition that it has never read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum StartAt {
    /// At the high watermark.
    #[default]
    Latest,
    /// At the log start.
    Earliest,
    /// At the first record that is at most this old.
    Age(Duration),
}

impl StartAt {
    /// Parses `latest`, `earliest` or `by_duration:` with an ISO 8601 duration.
    pub fn parse(text: &str) -> Option<StartAt> {
        match text.split_once(':') {
            None if text == "latest" => Some(StartAt::Latest),
            None if text == "earliest" => Some(StartAt::Earliest),
            Some(("by_duration", age)) if age.starts_with(['P', 'p']) => {
                let age = age.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
                age.try_into().ok().map(StartAt::Age)
            }
            _ => None,
        }
    }
}

/// A group's `share.*` configs, or the broker's defaults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareSettings {
    /// `share.auto.offset.reset`.
    pub start_at: StartAt,
    /// Whether `share.isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `share.record.lock.duration.ms`.
    pub lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`.
    pub max_locks: i64,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
}

impl GroupConfig {
    /// Returns the settings of a share group.
    pub fn share_settings(&self, group: &str, image: &Image) -> ShareSettings {
        let text = |key: &GroupKey| self.own(key, group, image).unwrap_or(key.default);
        ShareSettings {
            start_at: StartAt::parse(text(&GroupKey::SHARE_OFFSET_RESET)).unwrap_or_default(),
            read_committed: text(&GroupKey::SHARE_ISOLATION_LEVEL) == "read_committed",
            lock_duration: self.duration(&GroupKey::SHARE_LOCK_DURATION, group, image),
            delivery_limit: self.number(&GroupKey::SHARE_DELIVERY_LIMIT, group, image) as i16,
            max_locks: self.number(&GroupKey::SHARE_MAX_LOCKS, group, image),
            may_renew: text(&GroupKey::SHARE_RENEW).eq_ignore_ascii_case("true"),
        }
    }
}
