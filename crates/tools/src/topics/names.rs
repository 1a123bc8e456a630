//! The rule by which Ottla's own commands read a pattern for topics. `[P]`
//!
//! The name of an existing topic means that topic, although its dots could match any character. Only
//! its name selects an internal topic. Kafka's tools use [`Pattern`] as it is.

use ottla_operations::topics::is_internal;

use crate::Failure;
use crate::pattern::Pattern;

/// One of the alternatives that commas or bars separate.
#[derive(Debug)]
struct Alternative {
    text: String,
    /// This is `None` if the text is the name of a topic.
    pattern: Option<Pattern>,
}

/// The value of an option that takes a regular expression for topics.
#[derive(Debug)]
pub struct TopicPattern(Vec<Alternative>);

impl TopicPattern {
    /// Reads the text as a regular expression, until [`Self::among`] finds names in it.
    pub fn new(text: &str) -> Result<Self, Failure> {
        let text = text.trim().trim_matches(['"', '\'']);
        // In groups, classes and counts, and after a backslash, these characters separate nothing.
        let is_list = !text.contains(['(', '[', '{', '\\']);
        let mut alternatives = Vec::new();
        for part in text.split(|c| is_list && matches!(c, ',' | '|')).map(str::trim) {
            // Kafka's tools would join `a b` to `ab`.
            if is_list && part.contains(' ') {
                let reason = format!("'{part}' has a space. Separate topics with commas.");
                return Err(Failure::Usage(reason));
            }
            let pattern = Pattern::new(part).map_err(Failure::Usage)?;
            alternatives.push(Alternative { text: part.to_owned(), pattern: Some(pattern) });
        }
        Ok(Self(alternatives))
    }

    /// Lets each alternative that is the name of one of these topics stand for only that topic.
    pub fn among<'n>(mut self, existing: impl IntoIterator<Item = &'n str>) -> Self {
        for name in existing {
            for alternative in self.0.iter_mut().filter(|it| it.text == name) {
                alternative.pattern = None;
            }
        }
        self
    }

    /// Returns true if the topic is named or matched, whether or not it is internal.
    pub fn is_match(&self, name: &str) -> bool {
        self.0.iter().any(|it| it.text == name || it.pattern.iter().any(|it| it.is_match(name)))
    }

    /// Returns true if the topic is named, or if it is matched and not internal.
    pub fn selects(&self, name: &str, is_marked: bool) -> bool {
        match is_internal(name, is_marked) {
            true => self.0.iter().any(|it| it.text == name),
            false => self.is_match(name),
        }
    }

    /// Removes and returns the alternatives that look like a name, which no topic has. A command that
    /// changes topics must not take `shop-v1` because `shop.v1` is already gone.
    pub fn remove_missing_names(&mut self) -> Vec<String> {
        let is_name = |text: &str| {
            !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))
        };
        let missing = self.0.extract_if(.., |it| it.pattern.is_some() && is_name(&it.text));
        missing.map(|it| it.text).collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const TOPICS: [&str; 5] = ["__offsets", "_schemas", "shop-v1", "shop-v2", "shop.v1"];

    #[test]
    fn names_mean_one_topic_and_patterns_skip_internal_topics() {
        for (text, expected) in [
            ("shop.v1", "shop.v1"),
            ("shop.v2", "shop-v2"),
            ("(shop.v1)", "shop-v1 shop.v1"),
            ("'shop.v1, shop-v2'", "shop-v2 shop.v1"),
            ("shop.v1|.*2", "shop-v2 shop.v1"),
            ("shop-v[12]{1,2}", "shop-v1 shop-v2"),
            (".*", "shop-v1 shop-v2 shop.v1"),
            ("_.*", ""),
            (".schemas", ""),
            ("_schemas,__offsets", "__offsets _schemas"),
            ("", ""),
        ] {
            let pattern = TopicPattern::new(text).unwrap().among(TOPICS);
            let selected = TOPICS.into_iter().filter(|it| pattern.selects(it, *it == "__offsets"));
            assert_eq!(Vec::from_iter(selected).join(" "), expected, "{text}");
        }
        assert!(TopicPattern::new("shop v1").is_err() && TopicPattern::new("*").is_err());
    }

    #[test]
    fn a_missing_name_can_be_kept_from_matching() {
        let mut pattern = TopicPattern::new("shop.v1,shop.v2,x.*").unwrap().among(TOPICS);
        assert_eq!(pattern.remove_missing_names(), ["shop.v2"]);
        assert!(pattern.is_match("shop.v1") && pattern.is_match("xy"));
        assert!(!pattern.is_match("shop-v2"));
    }

    #[test]
    fn no_text_selects_an_internal_topic_without_naming_it() {
        fuzz(200, &[b"_.*|shop.v1, .+s".to_vec(), b"(_sch.mas|[a-z]+)".to_vec()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            if let Ok(pattern) = TopicPattern::new(&text) {
                let is_selected = pattern.among(TOPICS).selects("_schemas", false);
                assert!(!is_selected || text.contains("_schemas"), "{text}");
            }
        });
    }
}
