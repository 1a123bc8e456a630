//! Reads the names that a user has typed for a new ACL. `[P]`
//!
//! Like Kafka, the broker stores names that no request can have. Such an ACL looks valid and does nothing.

use ottla_metadata::controller::invalid_name;
use ottla_security::acl::{PatternType, ResourceType, java_text};

use crate::typed::trimmed;

/// Returns the principal to store, or why no client can have it.
pub fn principal(text: &str) -> Result<String, String> {
    match text.split_once(':').map(|(kind, name)| (trimmed(kind), trimmed(name))) {
        Some(("User", name)) if name.len() > 1 && name.ends_with('*') => {
            Err("A principal cannot be a pattern. Name one user, or write User:* for all.".into())
        }
        // A comma alone is no sign of a list, because the name in a certificate has commas.
        Some(("User", name)) if name.to_lowercase().contains("user:") => {
            Err("An ACL has one principal. Add an ACL for each user.".into())
        }
        Some(("User", name)) if !name.is_empty() => Ok(format!("User:{name}")),
        _ => Err(format!(
            "No client has the principal “{text}”. Write it as User:NAME, with a capital U."
        )),
    }
}

/// Returns the host to store, or why no client can have it. The broker checks ranges itself.
pub fn host(text: &str) -> Result<String, String> {
    let text = trimmed(text);
    match text.parse() {
        Ok(address) => Ok(java_text(address)),
        Err(_) if text == "*" || text.contains('/') => Ok(text.to_owned()),
        Err(_) => Err(format!(
            "ACLs do not resolve host names such as “{text}”. Enter an IP address, a range such as 10.0.0.0/8, or *."
        )),
    }
}

/// Returns the resource name to store, or why nothing can have it. If `has_subjects` is true, ACLs for
/// topics also apply to a registry's subjects, whose names can have more characters.
pub fn resource(
    kind: ResourceType,
    pattern: PatternType,
    text: &str,
    has_subjects: bool,
) -> Result<String, String> {
    let name = trimmed(text);
    if name == "*" && pattern == PatternType::Literal {
        return Ok(name.to_owned());
    }
    if name.ends_with('*') {
        return Err("* is a wildcard only as a whole Literal name. For all names with a prefix, \
                    choose Prefixed and leave out the *."
            .into());
    }
    let is_subject =
        has_subjects && !name.contains(|it: char| it.is_whitespace() || "*,".contains(it));
    match invalid_name(name) {
        Some(reason) if kind == ResourceType::Topic && !is_subject => {
            Err(format!("No topic can have this name: {reason}."))
        }
        _ => Ok(name.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_trimmed_or_refused() {
        assert_eq!(principal(" User: CN=*.a b\u{200b}").unwrap(), "User:CN=*.a b");
        assert_eq!(principal("User:CN=a,O=b").unwrap(), "User:CN=a,O=b");
        assert_eq!(principal("User:*").unwrap(), "User:*");
        for text in ["bob", "user:bob", "Group:a", "User: ", "User:app-*", "User:shop,User:bob"] {
            assert!(principal(text).is_err(), "{text}");
        }
        for (text, stored) in
            [("* ", "*"), ("::1", "0:0:0:0:0:0:0:1"), ("::ffff:10.0.0.1", "10.0.0.1")]
        {
            assert_eq!(host(text).unwrap(), stored);
        }
        assert!(host("localhost").is_err() && host("10.0.*").is_err());
        let topic = |text, has_subjects| {
            resource(ResourceType::Topic, PatternType::Literal, text, has_subjects).ok()
        };
        assert_eq!(topic("orders\u{a0}", false).unwrap(), "orders");
        assert!(topic(":.eu:orders", true).is_some() && topic(":.eu:orders", false).is_none());
        assert!(topic("a,b", true).is_none() && topic("orders*", true).is_none());
        assert!(resource(ResourceType::Group, PatternType::Prefixed, "*", false).is_err());
    }
}
