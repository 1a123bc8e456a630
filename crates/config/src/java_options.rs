//! The `-Dname=value` options that Kafka's scripts would pass to Java, such as the path of the JAAS
//! file. `[P]`

use std::collections::BTreeMap;

use super::images::variables::Variables;

/// The option that names the JAAS file.
pub const JAAS_FILE: &str = "java.security.auth.login.config";

/// The variables with options; later ones take precedence.
const VARIABLES: [&str; 10] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// All options by name. Strimzi's classes also read theirs from variables: `OAUTH_SCOPE` is `oauth.scope`.
pub fn properties(env: &[(String, String)]) -> BTreeMap<String, String> {
    let option = |word: &str| {
        // A file with more options is not read. TLS refuses to start without knowing them.
        if let Some(path) =
            word.strip_prefix('@').or_else(|| word.strip_prefix("-XX:VMOptionsFile="))
        {
            return Some(("@".to_owned(), path.to_owned()));
        }
        let option = word.strip_prefix("-D")?;
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        // A second `=` tells Java to read no other JAAS file.
        let value = value.strip_prefix('=').filter(|_| name == JAAS_FILE).unwrap_or(value);
        Some((name.to_owned(), value.trim_start_matches(['"', '\'']).to_owned()))
    };
    let of_strimzi = env.iter().filter(|(name, _)| is_of_strimzi(name));
    let of_strimzi = of_strimzi
        .map(|(name, value)| (name.to_ascii_lowercase().replace('_', "."), value.clone()));
    of_strimzi.chain(words(env).filter_map(option)).collect()
}

/// The arguments that Java would get.
pub(crate) fn words(env: &[(String, String)]) -> impl Iterator<Item = &str> {
    let values = VARIABLES.iter().filter_map(|name| Variables(env).get(name));
    // In a list of variables in a compose file, quotes are part of the value.
    values
        .flat_map(|value| split(value, ottla_system::sys::os::IS_WINDOWS))
        .map(|word| word.trim_matches(['"', '\'']))
}

/// Kafka's scripts for Unix split at each blank. Those for Windows keep the blanks in double quotes.
fn split(text: &str, obeys_quotes: bool) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let ends_word = move |c: char| {
        is_quoted ^= obeys_quotes && c == '"';
        c.is_ascii_whitespace() && !is_quoted
    };
    // With quotes around several options, none of them may get lost.
    let has_options =
        |word: &str| word.split_ascii_whitespace().skip(1).any(|it| it.starts_with("-D"));
    let words = text.split(ends_word).flat_map(move |word| {
        let is_list = has_options(word);
        word.split(move |c: char| is_list && c.is_ascii_whitespace())
    });
    words.filter(|word| !word.is_empty())
}

/// True for a variable that can have options.
pub fn is_read(variable: &str) -> bool {
    VARIABLES.contains(&variable) || is_of_strimzi(variable)
}

fn is_of_strimzi(variable: &str) -> bool {
    variable.starts_with("OAUTH_") || variable.starts_with("oauth.")
}

/// The value of one option.
pub fn property(env: &[(String, String)], name: &str) -> Option<String> {
    properties(env).remove(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_path_keeps_its_blanks_on_windows() {
        let text = r#"-Da="C:\b c"  "-Dd=e f" "-Dg -Dh""#;
        let words = [r#"-Da="C:\b c""#, r#""-Dd=e f""#, r#""-Dg"#, r#"-Dh""#];
        assert_eq!(Vec::from_iter(split(text, true)), words);
        assert!(split(text, false).eq(text.split_ascii_whitespace()));
    }

    #[test]
    fn options_are_found_among_others() {
        let env = [
            ("KAFKA_OPTS", "\"-Xmx1g -Da=1\n  -Db=x=y -Djava.security.auth.login.config==/j\""),
            ("JAVA_TOOL_OPTIONS", "-Da=0 -Dc='z' -Dd"),
            ("OTHER", "-De=1"),
            ("OAUTH_CLIENT_ID", "kafka"),
        ];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let values = ["a", "b", "c", "d", JAAS_FILE].map(|name| property(&env, name).unwrap());
        assert_eq!(values, ["1", "x=y", "z", "", "/j"]);
        assert_eq!(property(&env, "e"), None);
        assert_eq!(property(&env, "oauth.client.id").unwrap(), "kafka");
    }
}
