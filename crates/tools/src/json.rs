//! Files with partitions in JSON, which some tools read.

use std::path::Path;

use ottla_types::{Sort as _, TopicPartition};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use crate::Failure;
use crate::text_file::read_text;

/// A partition in such a file.
#[derive(Clone, Debug, Deserialize)]
pub struct Partition {
    topic: String,
    partition: i32,
}

impl Partition {
    pub fn name(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Reads the list `key` of a file; `None` if the file does not have it.
pub fn read_list<T: DeserializeOwned>(path: &Path, key: &str) -> Result<Option<Vec<T>>, Failure> {
    parse_list(&read_text(path)?, key).map_err(Failure::Message)
}

fn parse_list<T: DeserializeOwned>(text: &str, key: &str) -> Result<Option<Vec<T>>, String> {
    let invalid = |error| format!("The input string is not a valid JSON: {error}");
    let mut file: Value = serde_json::from_str(text).map_err(invalid)?;
    if !file.is_object() {
        return Err(format!("The JSON must be an object with the field \"{key}\""));
    }
    if let Some(version) = file.get("version").and_then(Value::as_i64).filter(|it| *it != 1) {
        return Err(format!("Not supported version field value {version}"));
    }
    let list = file.get_mut(key).map(Value::take);
    list.map(serde_json::from_value).transpose().map_err(|error| {
        // A `Value` has no lines, so the text is read again to find the place.
        let located = match key {
            "topics" => locate::<Lists<IgnoredAny, Vec<T>>>(text),
            _ => locate::<Lists<Vec<T>, IgnoredAny>>(text),
        };
        located.unwrap_or_else(|| format!("Invalid field {key}: {error}"))
    })
}

/// The lists that files can have.
#[derive(Deserialize)]
struct Lists<P, T> {
    #[serde(rename = "partitions")]
    _partitions: Option<P>,
    #[serde(rename = "topics")]
    _topics: Option<T>,
}

/// The first error, with its field, line and column.
fn locate<F: DeserializeOwned>(text: &str) -> Option<String> {
    let json = &mut serde_json::Deserializer::from_str(text);
    let error = serde_path_to_error::deserialize::<_, F>(json).err()?;
    Some(format!("Invalid field {}: {}", error.path(), error.inner()))
}

/// The elements that occur more than once, each once.
pub fn repeated<T: Ord + Clone>(all: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut all: Vec<T> = all.into_iter().collect();
    all.order();
    let mut repeated: Vec<T> =
        all.array_windows().filter(|[one, next]| one == next).map(|[one, _]| one.clone()).collect();
    repeated.dedup();
    repeated
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_version_1_are_read() {
        let text = r#"{"partitions": [{"topic": "orders", "partition": 1, "offset": 7}]}"#;
        let list: Vec<Partition> = parse_list(text, "partitions").unwrap().unwrap();
        assert_eq!(list[0].name(), TopicPartition::new("orders", 1));
        assert!(parse_list::<Partition>(text, "topics").unwrap().is_none());
        for (wrong, reason) in [
            ("{\n\"a\": 1,\n}", "not a valid JSON: trailing comma at line 3 column 1"),
            ("[]", "an object with the field \"partitions\""),
            (
                "{\"partitions\": [\n{\"topic\": \"a\", \"partition\": \"0\"}]}",
                "partitions[0].partition: invalid type: string \"0\", expected i32 at line 2",
            ),
            (r#"{"version": 2}"#, "version field value 2"),
            (
                r#"{"partitions": [{"topic": "orders"}]}"#,
                "[0]: missing field `partition` at line 1",
            ),
        ] {
            let error = parse_list::<Partition>(wrong, "partitions").unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
        assert_eq!(repeated([3, 1, 3, 2, 3, 1]), [1, 3]);
    }
}
