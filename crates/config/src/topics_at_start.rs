//! Topics that a node creates on start, from `ottla.create.topics` and `ottla.create.topics.file`.
//! `[P]`
//!
//! A topic is `NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]`, the notation of
//! `KAFKA_CREATE_TOPICS` in images for Kafka. Settings of the form `KEY=VALUE` can follow,
//! separated by spaces. Topics are separated by lines in the file, where values can contain commas.
//! In the file, the two numbers can also be columns, as in `orders 3 1`, and `#` begins a comment.
//! In the key, a comma separates topics too, unless it continues a list such as `compact,delete`.
//!
//! wurstmeister's image pastes each topic into a shell command for `kafka-topics`. So files for it have
//! `--config` before a setting, quotes around values, and spaces after colons.

use ottla_system::properties::natural_lines;
use ottla_types::SortedMap;
use ottla_types::text_file::decode_with_comments;

use crate::seed;

/// What a user is told who has a YAML file of topics.
pub const NOT_YAML: &str = "YAML is not read. Write one topic on each line, such as `orders 3` for \
                            three partitions, or `customers 1 cleanup.policy=compact`";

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
    let mut entries = Vec::<String>::new();
    for line in text.split('\n') {
        let mut may_continue = false;
        for piece in line.split(',').map(str::trim) {
            match entries.last_mut() {
                Some(entry) if may_continue && continues_list(entry, piece) => {
                    entry.push(',');
                    entry.push_str(piece);
                }
                _ if piece.is_empty() => {}
                _ => entries.push(piece.to_owned()),
            }
            may_continue = !piece.is_empty();
        }
    }
    entries.iter().map(|entry| parse(entry)).collect()
}

/// Returns true if the entry ends in a setting that takes a list, and `piece` begins with an item for it.
fn continues_list(entry: &str, piece: &str) -> bool {
    let Some((key, _)) = parse(entry).ok().and_then(|mut topic| topic.settings.pop()) else {
        return false;
    };
    let item = unquoted(piece.split_whitespace().next().unwrap_or_default());
    match key.as_str() {
        "cleanup.policy" => matches!(item.as_str(), "compact" | "delete"),
        "leader.replication.throttled.replicas" | "follower.replication.throttled.replicas" => {
            let numbers = item.split_once(':');
            numbers.is_some_and(|(a, b)| a.parse::<u32>().is_ok() && b.parse::<u32>().is_ok())
        }
        _ => false,
    }
}

/// Adds the topics of a file to those of the list. Each topic may be named only once.
pub(crate) fn add_file(topics: &mut Vec<TopicAtStart>, text: &str) -> Result<(), String> {
    let mut lines = SortedMap::from_iter(topics.iter().map(|topic| (topic.name.clone(), None)));
    for (line, topic) in parse_lines(text).map_err(at_line)? {
        if let Some(earlier) = lines.insert(topic.name.clone(), Some(line)) {
            let place =
                earlier.map_or_else(|| "ottla.create.topics".into(), |it| format!("line {it}"));
            return Err(at_line((line, format!("{place} has {} already", topic.name))));
        }
        topics.push(topic);
    }
    Ok(())
}

fn at_line((line, reason): (usize, String)) -> String {
    format!("line {line}: {reason}")
}

/// Decodes a file of topics.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    decode_with_comments(bytes, &parse_lines)
}

/// Reads the content of a file. A word that begins with `#` starts a comment.
pub fn parse_file(text: &str) -> Result<Vec<TopicAtStart>, String> {
    let topics = parse_lines(text).map_err(at_line)?;
    Ok(topics.into_iter().map(|(_, topic)| topic).collect())
}

/// The same, with the line of each topic or of the error.
#[doc(hidden)]
pub fn parse_lines(text: &str) -> Result<Vec<(usize, TopicAtStart)>, (usize, String)> {
    let whole = natural_lines(text);
    let lines = (1..).zip(whole.iter().copied().map(without_comment));
    let lines = Vec::from_iter(lines.filter(|(_, line)| !line.is_empty()));
    // Many lines of YAML, such as `partitions: 3`, would pass as topics.
    let indent = |number: usize| whole[number - 1].len() - whole[number - 1].trim_start().len();
    let mut pairs = lines.iter().zip(lines.iter().skip(1));
    let nesting = pairs.find(|(key, next)| key.1.ends_with(':') && indent(next.0) > indent(key.0));
    let yaml = lines.iter().find(|(_, line)| looks_like_yaml(line));
    if let Some((number, _)) = yaml.or_else(|| nesting.map(|(key, _)| key)) {
        return Err((*number, NOT_YAML.to_owned()));
    }
    let parse_line = |line: &str| parse(&with_colons_for_columns(line));
    lines
        .iter()
        .map(|(number, line)| Ok((*number, parse_line(line).map_err(|it| (*number, it))?)))
        .collect()
}

fn without_comment(line: &str) -> &str {
    let starts_word = |at: &usize| line[..*at].chars().next_back().is_none_or(char::is_whitespace);
    let comment = line.match_indices('#').map(|(at, _)| at).find(starts_word);
    line[..comment.unwrap_or(line.len())].trim()
}

/// Turns `orders 3 1 …` into `orders:3:1 …`.
fn with_colons_for_columns(line: &str) -> String {
    let mut words = line.split_whitespace().peekable();
    let mut text = words.next().unwrap_or_default().to_owned();
    if text.contains(':') {
        return line.to_owned();
    }
    for _ in 0..2 {
        if let Some(count) = words.next_if(|it| it.bytes().all(|it| it.is_ascii_digit())) {
            text.extend([":", count]);
        }
    }
    words.for_each(|word| text.extend([" ", word]));
    text
}

fn looks_like_yaml(line: &str) -> bool {
    let key = line.split_once(": ").map(|(key, _)| key);
    matches!(line, "---" | "topics:")
        || line.starts_with("- ")
        || matches!(key, Some("apiVersion" | "partitions"))
}

fn parse(text: &str) -> Result<TopicAtStart, String> {
    let text = without_spaces_before_counts(text);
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
    let policy = policy.map(|policy| ("cleanup.policy".to_owned(), unquoted(policy)));
    let mut settings = Vec::from_iter(policy);
    while let Some(word) = words.next() {
        let setting = match word {
            "--if-not-exists" => continue,
            "--config" => words.next().unwrap_or(word),
            _ => word.trim_prefix("--config="),
        };
        let Some((key, value)) = setting.split_once('=').filter(|_| !setting.starts_with('-'))
        else {
            return Err(format!("{setting:?} behind topic {name} is not [--config] KEY=VALUE"));
        };
        let key = unquoted(key);
        if let Some(reason) = seed::refusal_of_key(&key) {
            return Err(reason);
        }
        settings.retain(|(earlier, _)| *earlier != key);
        settings.push((key, unquoted(value)));
    }
    Ok(TopicAtStart { name, partitions, replication_factor, settings })
}

fn without_spaces_before_counts(text: &str) -> String {
    let is_count = |part: &str| part.trim_start().starts_with(|c: char| c.is_ascii_digit());
    let parts = text.split(':').map(|part| if is_count(part) { part.trim_start() } else { part });
    parts.collect::<Vec<_>>().join(":")
}

fn unquoted(text: &str) -> String {
    text.trim_matches(['"', '\'']).to_owned()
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
    fn a_file_can_have_columns_and_comments_after_a_topic() {
        let text = "a 3\nb\t3  2 retention.ms=6 # ten: 1\n7 1 #\nc:2 x.y=a#b #z\nd # 3";
        let expected = vec![
            topic("a", 3, -1, &[]),
            topic("b", 3, 2, &[("retention.ms", "6")]),
            topic("7", 1, -1, &[]),
            topic("c", 2, -1, &[("x.y", "a#b")]),
            topic("d", -1, -1, &[]),
        ];
        assert_eq!(parse_file(text), Ok(expected));
        for text in ["a 0", "a 1 1 1", "a:1 1", "a 1 compact", "a x.y=1 3", "a -1", "a 99999"] {
            assert!(parse_file(text).is_err(), "{text}");
        }
    }

    #[test]
    fn each_way_to_write_a_line_gives_the_same_topic() {
        let random = ottla_system::sys::random::Random::from_seed(1);
        let pick = |all: &[&'static str]| all[random.below(all.len() as u64) as usize];
        for _ in 0..500 {
            let counts = pick(&["", ":3", ":3:2"]);
            let (name, settings) = (pick(&["a", "12", "a.b-c"]), pick(&["", " x.y=1", " x.y=#"]));
            let columns = counts.replace(':', pick(&[" ", "\t", "   ", ":"]));
            let (indent, comment) = (pick(&["", " "]), pick(&["", " ", " #", "\t# - ä: 1 k=v"]));
            let line = format!("{indent}{name}{columns}{settings}{comment}");
            assert_eq!(
                parse_file(&line),
                parse_list(&format!("{name}{counts}{settings}")),
                "{line}"
            );
        }
    }

    #[test]
    fn yaml_is_refused_with_an_example_of_the_format() {
        for text in [
            "topics:\n  a: 3",
            "- name: a",
            "orders:\n  partitions: 3",
            "apiVersion: v1",
            "---\na:1",
            "o:\n  retention: 3",
        ] {
            assert!(parse_file(text).unwrap_err().ends_with(NOT_YAML), "{text}");
        }
    }

    #[test]
    fn a_file_can_have_a_byte_order_mark_and_any_line_ends() {
        let both = vec![topic("a", 1, -1, &[]), topic("b", 2, -1, &[])];
        for text in ["\u{feff}a:1\r\nb:2", "\u{feff}# shop\ra:1\rb:2\r"] {
            assert_eq!(parse_file(text).as_ref(), Ok(&both), "{text:?}");
        }
    }

    #[test]
    fn options_for_kafka_topics_are_settings() {
        let settings = [("cleanup.policy", "compact"), ("segment.ms", "9")];
        for text in [
            "a:2:1:compact --config segment.ms=9",
            "a: 2: 1:'compact' --config=segment.ms=9 --if-not-exists",
            "a:2:1 --config cleanup.policy=\"compact\" --config 'segment.ms=9'",
            "a:2:1:delete --config cleanup.policy=compact segment.ms=9",
        ] {
            assert_eq!(parse_list(text), Ok(vec![topic("a", 2, 1, &settings)]), "{text}");
        }
        for text in ["a:1:1 --config", "a:1:1 --config b", "a:1:1 --partitions=2"] {
            assert!(parse_list(text).is_err(), "{text}");
        }
    }

    #[test]
    fn invalid_topics_are_refused() {
        for text in [":3:1", "a:0", "a:x:1", "a:1:1:compact:more", "a:1:1 word", "a:1:-1"] {
            assert!(parse_list(text).is_err(), "{text}");
        }
    }
}
