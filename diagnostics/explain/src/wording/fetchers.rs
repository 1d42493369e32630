//! What limits a follower's fetcher threads, and what would help.

use minikafka_report::{ByteRate, Elapsed};

use crate::fetchers::limit::{Activity, Limit, Remedy, SizeLimit};
use crate::fetchers::{Bottleneck, WordedBottleneck};
use crate::text::{Text, Wording, counted, text};

const THREADS: &str = "num.replica.fetchers";
const IN_FLIGHT: &str = "minikafka.replica.fetch.max.in.flight";

impl Wording for Bottleneck {
    fn text(&self) -> Text {
        let Bottleneck { follower, lag, .. } = *self;
        let records = counted(lag, "record");
        let behind = match lag {
            0 => text!("has not caught up", "尚未追上"),
            _ => text!("is {records} behind", "落后 {lag} 条记录"),
        };
        text!(
            "Broker {follower} {behind}: {limit}; {remedy}.",
            "Broker {follower} {behind}：{limit}；{remedy}。",
            behind = behind,
            limit = self.limit,
            remedy = self.remedy(),
        )
    }
}

impl Bottleneck {
    pub fn worded(&self) -> WordedBottleneck {
        let text = self.text();
        WordedBottleneck {
            follower: self.follower,
            limit: self.limit.name().to_owned(),
            remedy: self.remedy.name().to_owned(),
            text: text.english().to_owned(),
            zh: text.chinese().to_owned(),
            command: self.command(),
        }
    }

    /// The command that applies the remedy.
    pub(crate) fn command(&self) -> Option<String> {
        let setting = match self.remedy {
            Remedy::Threads(count) | Remedy::ThreadsIfSpare(count) => format!("{THREADS}={count}"),
            Remedy::InFlight { fetches, .. } | Remedy::Pipelining(fetches) => {
                format!("{IN_FLIGHT}={fetches}")
            }
            _ => return None,
        };
        Some(format!("minikafka configs set --broker {} {setting}", self.follower))
    }

    fn remedy(&self) -> Text {
        match self.remedy {
            Remedy::Threads(count) => text!(
                "its partitions wait for each other, so more threads would help ({THREADS}={count})",
                "它的分区在互相等待，增加线程会有帮助（{THREADS}={count}）"
            ),
            Remedy::ThreadsIfSpare(count) => text!(
                "more threads ({THREADS}={count}) help only if {spare}",
                "只有{spare}，增加线程（{THREADS}={count}）才有帮助",
                spare = match self.limit {
                    Limit::Time { activity: Activity::Appending, .. } => text!(
                        "its disk is not at its limit, and otherwise it needs a faster disk or less load",
                        "它的磁盘尚未达到极限（否则需要更快的磁盘或更低的负载）"
                    ),
                    Limit::Time { activity: Activity::LeaderRead, .. } => text!(
                        "the leader's disk and cores are not at their limit",
                        "leader 的磁盘和 CPU 尚未达到极限"
                    ),
                    _ => text!("its machine has idle cores", "它的机器还有空闲的 CPU 核"),
                },
            ),
            Remedy::InFlight { fetches, size, enough_threads } => text!(
                "more fetches in flight ({IN_FLIGHT}={fetches}) or a higher {size} would help{threads}",
                "增加在途拉取（{IN_FLIGHT}={fetches}）或调高 {size} 会有帮助{threads}",
                size = size,
                threads = enough_threads.map(|count| text!(
                    ", but not more threads than {count}",
                    "，但线程数超过 {count} 没有用"
                )),
            ),
            Remedy::Pipelining(fetches) => text!(
                "each response has all that the leader had, so only more fetches in flight would shorten the wait \
                 ({IN_FLIGHT}={fetches})",
                "每个响应都已带上 leader 的全部记录，只有增加在途拉取才能缩短等待（{IN_FLIGHT}={fetches}）"
            ),
            Remedy::LargerResponses(size) => {
                text!(
                    "larger responses would help (a higher {size})",
                    "更大的响应会有帮助（调高 {size}）",
                    size = size
                )
            }
            Remedy::HigherThrottle => text!(
                "a higher throttle would help, on both the leader and the follower if both have one",
                "调高限流值会有帮助；如果 leader 和 follower 都有限流，两边都要调高"
            ),
            Remedy::Bandwidth => text!(
                "it needs more bandwidth or less load, since more threads would share the same link",
                "它需要更多带宽或更低的负载，更多线程也只能分用同一条链路"
            ),
            Remedy::FasterDisk(Some([few, many])) => {
                let (few_threads, many_threads) = (few.threads, many.threads);
                let (few, many) = (ByteRate(few.bytes_per_s), ByteRate(many.bytes_per_s));
                text!(
                    "it needs a faster disk or less load, since all threads share the disk's limit ({few} with \
                     {few_threads} appending, {many} with {many_threads})",
                    "它需要更快的磁盘或更低的负载，因为所有线程共用磁盘的上限（{few_threads} 个线程追加时 {few}，\
                     {many_threads} 个时 {many}）",
                )
            }
            Remedy::FasterDisk(None) => {
                text!(
                    "it needs a faster disk or less load, not more threads",
                    "它需要更快的磁盘或更低的负载，而不是更多线程"
                )
            }
            Remedy::Heal => text!("`minikafka lab heal` ends that", "`minikafka lab heal` 可以解除"),
            Remedy::Nothing => {
                text!("no setting of the fetchers would help", "调整 fetcher 的任何配置都没有帮助")
            }
            Remedy::Unknown if self.limit == Limit::Unmeasured => {
                text!("look again in a few seconds", "请过几秒再看")
            }
            Remedy::Unknown => {
                text!("`minikafka explain` looks for the cause", "`minikafka explain` 会查找原因")
            }
        }
    }
}

impl Wording for Limit {
    fn text(&self) -> Text {
        match self {
            Limit::Unreported => text!("it has not reported its threads", "它没有报告自己的线程"),
            Limit::NoThread => text!("no thread fetches those partitions", "没有线程在拉取这些分区"),
            Limit::Paused => text!("an injected fault has stopped its threads", "注入的故障停止了它的线程"),
            Limit::NoStream { leader, error } => {
                text!("it cannot fetch from broker {leader} ({error})", "它无法从 broker {leader} 拉取")
            }
            Limit::Unmeasured => text!("its threads have only just started", "它的线程刚刚启动"),
            Limit::Throttle(None) => text!("a replication throttle limits it", "复制限流限制了它"),
            Limit::Throttle(Some(rate)) => text!("{rate} limits it", "{rate} 限制了它", rate = rate),
            Limit::SlowAppend { leader, ms } => text!(
                "an append of its thread for broker {leader} has taken {time}",
                "它从 broker {leader} 拉取的线程有一次追加用了 {time}",
                time = Elapsed(*ms),
            ),
            Limit::Distance { leader, round_trip_us } => text!(
                "it keeps up, but a round trip to broker {leader} takes {time}",
                "它跟得上，但到 broker {leader} 的一次往返需要 {time}",
                time = RoundTrip(*round_trip_us),
            ),
            Limit::Time { leader, activity, percent, bytes_per_s } => text!(
                "its thread for broker {leader} copies {rate}, and spends {percent}% of its time {activity}",
                "它从 broker {leader} 拉取的线程复制速率为 {rate}，{percent}% 的时间用于{activity}",
                rate = ByteRate(*bytes_per_s),
                activity = activity,
            ),
        }
    }
}

impl Wording for Activity {
    fn text(&self) -> Text {
        match *self {
            Activity::Idle => text!("idle", "空闲等待"),
            Activity::RoundTrip { us: 0 } => text!("waiting for a round trip", "等待往返"),
            Activity::RoundTrip { us } => {
                text!("waiting for round trips of {time}", "等待每次 {time}的往返", time = RoundTrip(us))
            }
            Activity::LeaderRead => text!("waiting for the leader to read", "等待 leader 读取"),
            Activity::Receiving => text!("receiving", "接收"),
            Activity::Appending => text!("waiting for its disk", "等待磁盘"),
            Activity::Computing => {
                text!("on the CPU work of receiving and appending", "接收和追加的 CPU 计算")
            }
            Activity::BackingOff => text!("backing off after errors", "出错后的退避"),
            Activity::Unknown => {
                text!("waiting for a leader that has not reported its times", "等待一个没有报告耗时的 leader")
            }
        }
    }
}

impl Wording for SizeLimit {
    fn text(&self) -> Text {
        let key = match self {
            SizeLimit::Partition => "replica.fetch.max.bytes",
            SizeLimit::Response => "replica.fetch.response.max.bytes",
        };
        Text::new(key, key)
    }
}

impl Wording for ByteRate {
    fn text(&self) -> Text {
        text!("{self}", "{self}")
    }
}

/// A number of microseconds.
struct RoundTrip(u64);

impl Wording for RoundTrip {
    fn text(&self) -> Text {
        let decimals = usize::from(self.0 < 10_000);
        let ms = self.0 as f64 / 1000.0;
        text!("{ms:.decimals$} ms", "{ms:.decimals$} 毫秒")
    }
}

impl Limit {
    fn name(&self) -> &'static str {
        match self {
            Limit::Unreported | Limit::Unmeasured => "unknown",
            Limit::NoThread | Limit::Paused | Limit::NoStream { .. } => "not_fetching",
            Limit::Throttle(_) => "throttle",
            Limit::SlowAppend { .. } => "disk",
            Limit::Distance { .. } => "round_trip",
            Limit::Time { activity, .. } => match activity {
                Activity::RoundTrip { .. } => "round_trip",
                Activity::LeaderRead => "leader_read",
                Activity::Receiving => "bandwidth",
                Activity::Appending => "disk",
                Activity::Computing => "cpu",
                Activity::BackingOff => "not_fetching",
                Activity::Idle | Activity::Unknown => "unknown",
            },
        }
    }
}

impl Remedy {
    fn name(self) -> &'static str {
        match self {
            Remedy::Threads(_) => "threads",
            Remedy::ThreadsIfSpare(_) => "threads_if_spare",
            Remedy::InFlight { .. } | Remedy::Pipelining(_) => "in_flight",
            Remedy::LargerResponses(_) => "larger_responses",
            Remedy::HigherThrottle => "throttle",
            Remedy::Bandwidth => "bandwidth",
            Remedy::FasterDisk(_) => "disk",
            Remedy::Heal => "heal",
            Remedy::Nothing => "nothing",
            Remedy::Unknown => "unknown",
        }
    }
}
