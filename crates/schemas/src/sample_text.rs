//! Samples for strings that their readers parse. `[P]`

/// `kind` is a `format` of JSON Schema, a logical type, or a class of Java or Kafka Connect.
pub fn of(kind: &str) -> Option<&'static str> {
    Some(match kind.rsplit('.').next()?.to_ascii_lowercase().as_str() {
        "uuid" => "00000000-0000-0000-0000-000000000000",
        "date-time" | "zonedtimestamp" | "instant" => "1970-01-01T00:00:00Z",
        "date" | "localdate" => "1970-01-01",
        "time" | "zonedtime" => "00:00:00Z",
        "duration" => "PT0S",
        "email" | "idn-email" => "name@example.com",
        "hostname" | "idn-hostname" => "example.com",
        "uri" | "iri" | "url" => "https://example.com/",
        "ipv4" => "192.0.2.1",
        "ipv6" => "2001:db8::1",
        "json-pointer" => "/name",
        "json" => "{}",
        "bigdecimal" | "biginteger" | "integer" | "long" | "relative-json-pointer" => "0",
        _ => return None,
    })
}
