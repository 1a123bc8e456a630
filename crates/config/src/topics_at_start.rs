//! Topics that a node creates on start, from `ottla.create.topics` and `ottla.create.topics.file`.
//! `[P]`
//!
//! A topic is `NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]`, the notation of
//! `KAFKA_CREATE_TOPICS` in images for Kafka. Settings of the form `KEY=VALUE` can follow,
//! separated by spaces. Topics are separated by commas in the key, and by lines in the file, where
//! values can contain commas.

use crate::properties::natural_lines;

/// A topic to create, unless it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicAtStart {
    /// Its name.
    pub name: String,
    /// Number of partitions; -1 for `num.partitions`.
    pub partitions: i32,
    /// Number of replicas; -1 for `default.replication.factor`.
    pub replication_factor: i16,
    /// Its settings.
    pub settings: Vec<(String, String)>,
}

/// Reads the value of `ottla.create.topics`.
pub fn parse_list(text: &str) -> Result<Vec<TopicAtStart>, String> {
    text.split([',', '\n']).map(str::trim).filter(|topic| !topic.is_empty()).map(parse).collect()
}

/// Reads the content of a file; lines that begin with `#` are comments.
pub fn parse_file(text: &str) -> Result<Vec<TopicAtStart>, String> {
    let lines = natural_lines(text).into_iter().map(str::trim).enumerate();
    let topics = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    topics
        .map(|(index, line)| parse(line).map_err(|reason| format!("line {}: {reason}", index + 1)))
        .collect()
}

fn parse(text: &str) -> Result<TopicAtStart, String> {
    let mut words = text.split_whitespace();
    let topic = words.next().unwrap_or_default();
    let mut parts = topic.split(':').map(str::trim);
    let name = parts.next().unwrap_or_default().to_owned();
    let (partitions, replicas, policy) = (parts.next(), parts.next(), parts.next());
    if name.is_empty() || parts.next().is_some() {
        return Err(format!("{topic:?} is not NAME:PARTITIONS:REPLICAS:CLEANUP_POLICY"));
    }
    let count = |what: &str, text: Option<&str>| match text {
        None | Some("") => Ok(-1),
        Some(text) => match text.parse::<i16>() {
            Ok(count) if count > 0 => Ok(count),
            _ => Err(format!("topic {name} cannot have {text:?} {what}")),
        },
    };
    let partitions = count("partitions", partitions)?.into();
    let replication_factor = count("replicas", replicas)?;
    let policy = policy.filter(|policy| !policy.is_empty());
    let policy = policy.map(|policy| ("cleanup.policy".to_owned(), policy.to_owned()));
    let settings = words.map(|word| match word.split_once('=') {
        Some((key, value)) => Ok((key.to_owned(), value.to_owned())),
        None => Err(format!("{word:?} behind topic {name} is not KEY=VALUE")),
    });
    let settings = policy.map(Ok).into_iter().chain(settings).collect::<Result<_, _>>()?;
    Ok(TopicAtStart { name, partitions, replication_factor, settings })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, partitions: i32, replicas: i16, all: &[(&str, &str)]) -> TopicAtStart {
        let settings = all.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
        TopicAtStart { name: name.into(), partitions, replication_factor: replicas, settings }
    }

    #[test]
    fn a_list_has_the_notation_of_kafkas_images() {
        let text = "orders:3:1, ,state:1:1:compact,\nplain,";
        let compact = topic("state", 1, 1, &[("cleanup.policy", "compact")]);
        let expected = vec![topic("orders", 3, 1, &[]), compact, topic("plain", -1, -1, &[])];
        assert_eq!(parse_list(text), Ok(expected));
    }

    #[test]
    fn each_line_of_a_file_has_a_topic_and_its_settings() {
        let text = "# shop\n\norders:3 retention.ms=1000 cleanup.policy=compact,delete\r\n";
        let settings = [("retention.ms", "1000"), ("cleanup.policy", "compact,delete")];
        assert_eq!(parse_file(text), Ok(vec![topic("orders", 3, -1, &settings)]));
        assert!(parse_file("# shop\norders:none").unwrap_err().starts_with("line 2: "));
    }

    #[test]
    fn a_file_can_have_a_byte_order_mark_and_any_line_ends() {
        let both = vec![topic("a", 1, -1, &[]), topic("b", 2, -1, &[])];
        for text in ["\u{feff}a:1\r\nb:2", "\u{feff}# shop\ra:1\rb:2\r"] {
            assert_eq!(parse_file(text).as_ref(), Ok(&both), "{text:?}");
        }
    }

    #[test]
    fn invalid_topics_are_refused() {
        for text in [":3:1", "a:0", "a:x:1", "a:1:1:compact:more", "a:1:1 word", "a:1:-1"] {
            assert!(parse_list(text).is_err(), "{text}");
        }
    }
}
