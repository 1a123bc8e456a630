//! Java's options for TLS, such as `-Djavax.net.ssl.trustStore` in `KAFKA_OPTS`.
//!
//! A [`Lookup`] has them under their names with `-D`. An option that limits who is trusted, or with
//! which algorithms, is obeyed or is an error; the others get a warning.

use ottla_types::JavaTrim as _;

use ottla_types::file_url::file_of_url;

use super::stores::read_file;
use super::{Lookup, TlsError, non_blank};

pub const TRUST_STORE: &str = "-Djavax.net.ssl.trustStore";
pub const TRUST_STORE_PASSWORD: &str = "-Djavax.net.ssl.trustStorePassword";
pub const CLIENT_PROTOCOLS: &str = "-Djdk.tls.client.protocols";
pub const SERVER_PROTOCOLS: &str = "-Djdk.tls.server.protocols";
pub const CLIENT_SUITES: &str = "-Djdk.tls.client.cipherSuites";
pub const SERVER_SUITES: &str = "-Djdk.tls.server.cipherSuites";
const SECURITY_FILE: &str = "-Djava.security.properties";

/// Stands for `@FILE` and `-XX:VMOptionsFile=FILE`.
const OPTIONS_FILE: &str = "-D@";

const READ: [&str; 8] = [
    TRUST_STORE,
    TRUST_STORE_PASSWORD,
    CLIENT_PROTOCOLS,
    SERVER_PROTOCOLS,
    CLIENT_SUITES,
    SERVER_SUITES,
    SECURITY_FILE,
    OPTIONS_FILE,
];

/// Options that cannot be obeyed, each with the values that ask for nothing.
const REFUSED: [(&str, &[&str]); 6] = [
    ("-Djavax.net.ssl.trustStoreType", &["JKS", "PKCS12"]),
    ("-Djavax.net.ssl.trustStoreProvider", &["SUN", "SunJSSE"]),
    ("-Dcom.sun.net.ssl.checkRevocation", &["false"]),
    ("-Djdk.tls.namedGroups", &[]),
    ("-Djdk.tls.client.SignatureSchemes", &[]),
    ("-Djdk.tls.server.SignatureSchemes", &[]),
];

/// Options of Java's own HTTPS client, and the settings that they stand for.
const OF_HTTPS: [(&str, &str); 4] = [
    ("javax.net.ssl.keyStore", "ssl.keystore.location"),
    ("javax.net.ssl.keyStorePassword", "ssl.keystore.password"),
    ("https.protocols", "ssl.enabled.protocols"),
    ("https.cipherSuites", "ssl.cipher.suites"),
];

/// How the names of Java's options and security properties for TLS begin.
const PREFIXES: [&str; 8] = [
    "javax.net.ssl.",
    "jdk.tls.",
    "jdk.certpath.",
    "jsse.",
    "ocsp.",
    "com.sun.net.ssl.",
    "com.sun.security.enable",
    "sun.security.ssl.",
];

/// The name of the option, if a [`Lookup`] is asked for one and not for a setting.
pub fn java_option(key: &str) -> Option<&str> {
    key.strip_prefix("-D")
}

fn known() -> impl Iterator<Item = &'static str> {
    READ.into_iter().chain(REFUSED.map(|(key, _)| key))
}

/// What `java`, which has options by their names, adds to the settings for an OAuth issuer. Kafka
/// leaves the connection to Java's own client unless the JAAS entry has settings.
pub fn issuer_settings(java: Lookup<'_>, has_settings: bool) -> Vec<(String, String)> {
    let general = known().filter_map(|key| Some((java_option(key)?, key)));
    let all = general.chain(OF_HTTPS.into_iter().filter(|_| !has_settings));
    all.filter_map(|(option, key)| Some((key.to_owned(), java(option)?))).collect()
}

/// A warning for each of these options that concerns TLS and is not read for Kafka's protocol.
pub fn java_warnings<'a>(names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let unread = names.filter(|name| !known().any(|key| java_option(key) == Some(name)));
    let warning = |name: &String| {
        let shown = name.escape_debug();
        if OF_HTTPS.iter().any(|(option, _)| option == name) {
            return Some(format!("-D{shown} counts only for OAuth issuers, as in Kafka"));
        }
        is_of_tls(name).then(|| format!("-D{shown} has no effect"))
    };
    unread.filter_map(warning).collect()
}

fn is_of_tls(name: &str) -> bool {
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Fails if the options ask for more than can be obeyed.
pub fn check(lookup: Lookup<'_>) -> Result<(), TlsError> {
    for (key, harmless) in REFUSED {
        if let Some(value) = non_blank(lookup, key)
            && !harmless.iter().any(|it| it.eq_ignore_ascii_case(&value))
        {
            return Err(TlsError::new(format!("{key} is {value:?}, which is not supported")));
        }
    }
    if let Some(path) = lookup(OPTIONS_FILE) {
        return Err(TlsError::new(format!(
            "Java's options in the file {path:?} are not read, and could concern TLS; put them in \
             KAFKA_OPTS"
        )));
    }
    let Some(path) = non_blank(lookup, SECURITY_FILE) else { return Ok(()) };
    // A second `=` tells Java to read no other file.
    let path = file_of_url(path.trim_start_matches('=').trim_start_matches("file:"));
    let place = format!("{SECURITY_FILE} {path:?}");
    let bytes = read_file(path).map_err(|error| error.within(&place))?;
    let text = String::from_utf8_lossy(&bytes);
    let mut names =
        text.lines().filter_map(|line| line.java_trim().split(['=', ':', ' ', '\t']).next());
    match names.find(|name| is_of_tls(name) || *name == "include") {
        Some(name) => Err(TlsError::new(format!("{place}: {name:?} is not supported"))),
        None => Ok(()),
    }
}
