//! Selects topics with a regular expression in Java's dialect, which must match the entire name.

use minikafka_client::{Admin, TopicView};
use minikafka_security::JavaPattern;

use crate::java::Exception;
use crate::options::ParsedOptions;
use crate::tool::err;

/// A topic filter. As in Kafka, commas separate alternatives, and spaces and outer quotes are ignored.
#[derive(Debug, Clone)]
pub(crate) struct TopicFilter(JavaPattern);

impl TopicFilter {
    pub(crate) fn new(text: &str) -> Result<TopicFilter, Exception> {
        let plain = text.trim().replace(',', "|").replace(' ', "");
        let plain = plain.trim_matches(['"', '\'']);
        let invalid =
            |_| Exception::new("java.lang.RuntimeException", format!("{plain} is an invalid regex."));
        JavaPattern::new(plain).map(TopicFilter).map_err(invalid)
    }

    /// Whether the name matches. If the pattern cannot be evaluated, prints a warning and returns `false`.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.matches(name).unwrap_or_else(|error| {
            err(format_args!("WARN Skipping the topic {name}: {error}"));
            false
        })
    }
}

/// Lists the matching topics, or all if there is no filter, sorted by name. `internal` includes internal
/// topics.
pub(crate) async fn find(
    admin: &Admin,
    filter: Option<&str>,
    internal: bool,
) -> Result<Vec<TopicView>, Exception> {
    let found =
        admin.describe_all_topics().await.map_err(|error| Exception::of_call("listTopics", &error))?;
    let filter = filter.map(TopicFilter::new).transpose()?;
    let topics = found.topics.into_values().filter(|topic| internal || !topic.is_internal);
    Ok(topics.filter(|topic| filter.as_ref().is_none_or(|filter| filter.matches(&topic.name))).collect())
}

/// Fails if `--topic` matched nothing, unless `--if-exists` is given.
pub(crate) fn must_exist(args: &ParsedOptions, nothing_found: bool) -> Result<(), Exception> {
    match args.value("topic")? {
        Some(name) if nothing_found && !name.is_empty() && !args.has("if-exists") => {
            Err(Exception::illegal_argument(format!("Topic '{name}' does not exist as expected")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_name_must_match() {
        let filter = TopicFilter::new("'so.*, orders'").expect("good");
        assert!(filter.matches("solo") && filter.matches("orders"));
        assert!(!filter.matches("my-solo") && !filter.matches("orders2"));
        assert!(TopicFilter::new("(").is_err() && TopicFilter::new("a)(b").is_err());
        let filter = TopicFilter::new(r"(?!__)[\w-.]+").expect("valid in Java");
        assert!(filter.matches("a-b.c") && !filter.matches("__consumer_offsets"));
    }
}
