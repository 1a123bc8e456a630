//! The `-javaagent:JAR=ARGUMENT` options in `KAFKA_OPTS`. The node serves its own metrics where
//! Prometheus' JMX exporter would; other agents get a warning.

use ottla_types::HostPort;
use ottla_types::text_file::decode_with_comments;

use super::{java_options, sources};

/// Parts of the names that people give to the exporter's jar.
const EXPORTER_NAMES: [&str; 3] = ["jmx", "prometheus", "exporter"];

/// The exporter's host, which can be empty, and port.
pub fn exporter_address(
    env: &[(String, String)],
    warnings: &mut Vec<String>,
) -> Option<(String, u16)> {
    let mut found = None;
    for agent in java_options::words(env).filter_map(|word| word.strip_prefix("-javaagent:")) {
        // The argument is never shown: that of another agent can have a password.
        let (jar, argument) = agent.split_once('=').unwrap_or((agent, ""));
        let is_exporter = EXPORTER_NAMES.iter().any(|name| jar.to_lowercase().contains(name));
        let reason = match parse_argument(argument).filter(|_| is_exporter) {
            None => "Ottla does not run on Java. Its metrics are on ottla.http.listener",
            Some((_, file)) if is_secured(file) => {
                "its file asks for a login or TLS. Use ottla.http.listener, with \
                 ottla.http.metrics.login.enable or ottla.http.ssl.enable"
            }
            Some((address, _)) if *found.get_or_insert(address) == address => continue,
            Some(_) => "only the first exporter's port is served",
        };
        warnings.push(format!("-javaagent:{} has no effect: {reason}", jar.escape_debug()));
    }
    found.map(|HostPort(host, port)| (host.to_owned(), port))
}

/// Parses `[HOST:]PORT:FILE`.
fn parse_argument(argument: &str) -> Option<(HostPort<'_>, &str)> {
    // The last colon can be that of a drive.
    argument
        .rmatch_indices(':')
        .take(if ottla_system::sys::os::IS_WINDOWS { 2 } else { 1 })
        .find_map(|(at, _)| {
            let address = &argument[..at];
            let port_alone = address.parse().ok().map(|port| HostPort("", port));
            Some((port_alone.or_else(|| HostPort::parse(address))?, &argument[at + 1..]))
        })
}

/// True if the exporter's YAML file protects its port. A missing file was part of the former image.
fn is_secured(file: &str) -> bool {
    let path = std::path::Path::new(file);
    match sources::read_text(path, |bytes| decode_with_comments(bytes, &asks_for_security)) {
        Ok(text) => asks_for_security(&text),
        Err(_) => path.is_file() || path.try_exists().is_err(),
    }
}

fn asks_for_security(text: &str) -> bool {
    let lines = text.split(['\n', '\r']).filter(|line| !line.trim_start().starts_with('#'));
    let mut of_server = lines.skip_while(|line| !line.contains("httpServer"));
    of_server.any(|line| {
        let line = line.replace(['"', '\'', ' '], "");
        line.contains("authentication:") || line.contains("ssl:")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(options: &str) -> (Option<(String, u16)>, String) {
        let mut warnings = Vec::new();
        let address = exporter_address(&[("KAFKA_OPTS".into(), options.into())], &mut warnings);
        (address, warnings.concat())
    }

    #[test]
    fn the_exporter_has_a_port_and_perhaps_a_host() {
        for (argument, host) in [("7071", ""), ("0.0.0.0:7071", "0.0.0.0"), ("[::1]:7071", "::1")] {
            let options = format!("-Xmx1g -javaagent:/a/jmx_prometheus-1.jar={argument}:/a/b.yml");
            assert_eq!(read(&options), (Some((host.to_owned(), 7071)), String::new()));
        }
    }

    #[test]
    fn other_agents_get_a_warning_without_their_argument() {
        for agent in ["jolokia.jar=port=8778,password=secret", "jmx.jar=70710:a.yml", "jmx.jar"] {
            let (address, warning) = read(&format!("-javaagent:{agent}"));
            assert_eq!(address, None);
            assert!(warning.contains("no effect") && !warning.contains("secret"), "{warning}");
        }
    }

    #[test]
    fn a_protected_port_is_not_opened() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, is_served) in [
            ("ssl: false\nrules:\n- pattern: failed-authentication-total\n", true),
            ("# httpServer:\n#  ssl:\n", true),
            ("\u{feff}httpServer:\r\n  authentication:\r\n    basic:\r\n", false),
            ("{\"httpServer\": {\"ssl\" : {}}}", false),
        ] {
            std::fs::write(&file, text).unwrap();
            let (address, warning) =
                read(&format!("-javaagent:jmx.jar=1:{}", file.path().display()));
            assert_eq!((address.is_some(), warning.is_empty()), (is_served, is_served), "{text}");
        }
    }
}
