//! Tells a mistyped field from one that the searched records just do not have. `[P]`
//!
//! `error=timeout` on a healthy topic must give an empty result, and `eror=timeout` must not pass for one.

use ottla_schemas::{Presence, Schema};

use super::paths::{Document, Path};

/// Shorter names, such as `id` and `ip`, differ by one letter on purpose.
const MIN_LETTERS: usize = 4;

/// What the records and their schemas say about a field that no record has had so far.
pub struct Evidence {
    /// The path with only dots.
    path: String,
    /// The names in the path, without indexes.
    names: Vec<String>,
    /// The greatest answer of all schemas. JSON without a schema can have any field.
    presence: Option<Presence>,
    /// The first field of a record that may have been meant.
    similar: Option<String>,
}

impl Evidence {
    pub fn new(path: &Path) -> Self {
        let names = path.plain().split('.').filter(|name| name.parse::<usize>().is_err());
        let names = names.map(str::to_owned).collect();
        Self { path: path.plain().to_owned(), names, presence: None, similar: None }
    }

    pub fn add_schema(&mut self, schema: &Schema) {
        self.presence = self.presence.max(Some(schema.presence(&self.path)));
    }

    /// Returns true if only another schema could show that the field can exist.
    pub fn depends_on_schemas(&self) -> bool {
        self.presence < Some(Presence::Possible)
    }

    pub fn add_record(&mut self, document: &Document<'_>, has_schema: bool) {
        if !has_schema && document.is_container() {
            self.presence = self.presence.max(Some(Presence::Possible));
        }
        if self.similar.is_some() || self.presence == Some(Presence::Declared) {
            return;
        }
        let mut similar = None;
        document.each_path(&mut |found| {
            if similar.is_none() && self.may_mean(found) {
                similar = Some(format!("{:.200}", found.join(".")));
            }
        });
        self.similar = similar;
    }

    fn may_mean(&self, found: &[&str]) -> bool {
        let (Some(own), Some(last)) = (self.names.last(), found.last()) else { return false };
        let names = self.names.iter().map(String::as_str);
        if found.len() == self.names.len() {
            return is_similar(own, last) && names.zip(found).all(|(a, b)| is_similar(a, b));
        }
        // `error.code` and `address.country.code` have nothing to do with each other.
        let found = found.iter().copied();
        own.eq_ignore_ascii_case(last)
            && (is_within(names.clone(), found.clone()) || is_within(found.clone(), names))
            || found.len() == 1 && is_similar(&self.path, last)
    }

    /// Returns a sentence if the field, which the user has written in this way, is likely mistyped.
    pub fn typo(&self, written: &str) -> Option<String> {
        let advice = self.similar.as_ref().map(|it| format!(" Did you mean '{it}'?"));
        match self.presence {
            Some(Presence::Declared) => None,
            Some(Presence::Absent) => Some(format!(
                "The topic's schema has no field named '{written}'.{}",
                advice.unwrap_or_default()
            )),
            _ => Some(unseen(written) + &advice?),
        }
    }
}

/// Returns the sentence about a field that no record has.
pub fn unseen(written: &str) -> String {
    format!("None of the searched records has a JSON field named '{written}'.")
}

/// Returns true if `long` has all names of `short`, in their order.
fn is_within<'n>(
    mut short: impl Iterator<Item = &'n str>,
    mut long: impl Iterator<Item = &'n str>,
) -> bool {
    short.all(|name| long.any(|other| other.eq_ignore_ascii_case(name)))
}

/// Returns true if two names differ only in case and separators, and in at most one slip of a letter.
fn is_similar(a: &str, b: &str) -> bool {
    // This runs for each name of each record, and one slip cannot change both ends.
    let same = |x: Option<&u8>, y: Option<&u8>| x.zip(y).is_some_and(|(x, y)| (x ^ y) & !0x20 == 0);
    let has_same_start = same(a.as_bytes().first(), b.as_bytes().first());
    if !has_same_start && !same(a.as_bytes().last(), b.as_bytes().last()) {
        return false;
    }
    let count = |name: &str| name.bytes().filter(|it| !it.is_ascii_punctuation()).count();
    if count(a).abs_diff(count(b)) > 1 {
        return false;
    }
    let [a, b] = [a, b].map(|it| it.replace(|c: char| c.is_ascii_punctuation(), "").to_lowercase());
    // `line1` and `line2` are a series, and `code` and `mode` are two words.
    let digits = |name: &str| String::from_iter(name.matches(char::is_numeric));
    let is_other_word = a.chars().skip(1).eq(b.chars().skip(1));
    a == b
        || a.len().max(b.len()) >= MIN_LETTERS
            && !is_other_word
            && strsim::osa_distance(&a, &b) == 1
            && digits(&a) == digits(&b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_near_miss_is_a_typing_error() {
        let record = r#"{"id":1,"code":2,"line1":3,"user_name":4,"customer":{"city":"Oslo",
            "country":{"code":"NO"}},"items":[{"sku":"A"}],"error_count":0}"#;
        let meant = |path: &str| {
            let mut evidence = Evidence::new(&Path::new(path));
            evidence.add_record(&Document::new(record.as_bytes(), false), false);
            evidence.similar
        };
        for (path, expected) in [
            ("ID", "id"),
            ("_id", "id"),
            ("ocde", "code"),
            ("userName", "user_name"),
            ("user.name", "user_name"),
            ("city", "customer.city"),
            ("City", "customer.city"),
            ("custmer.citi", "customer.city"),
            ("$.item[0].sku", "items.sku"),
            ("payload.customer.city", "customer.city"),
        ] {
            assert_eq!(meant(path).as_deref(), Some(expected), "{path}");
        }
        for path in ["error", "ip", "mode", "line2", "line", "customer.zip", "shop.city", "a.b.sku"]
        {
            assert_eq!(meant(path), None, "{path}");
        }
        ottla_system::testing::fuzz::fuzz(500, &[record.into()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            assert_eq!(is_similar(&text, record), is_similar(record, &text));
            Evidence::new(&Path::new(&text)).add_record(&Document::new(bytes, false), false);
        });
    }
}
