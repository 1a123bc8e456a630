//! Distinguished names as Java prints them, and host names as Java checks them. `[P]`

use std::fmt::Write as _;

use rustls::CertificateError;
use rustls::pki_types::{IpAddr, Ipv4Addr, Ipv6Addr, ServerName};
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{self, Decode as _};

use super::certificate::{Certificate, Element, elements, encode, fields};

/// The attributes that RFC 2253 has a keyword for.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
const COMMON_NAME: &str = "2.5.4.3";
const EMAIL_ADDRESS: &str = "1.2.840.113549.1.9.1";

/// Tags of strings.
const UTF8: u8 = 0x0c;
const PRINTABLE: u8 = 0x13;
const TELETEX: u8 = 0x14;
const IA5: u8 = 0x16;
const GENERAL: u8 = 0x1b;
const BMP: u8 = 0x1e;

/// Tags of alternative names.
pub const OTHER_NAME: u8 = 0xa0;
pub const EMAIL: u8 = 0x81;
const DNS_NAME: u8 = 0x82;
pub const DIRECTORY_NAME: u8 = 0xa4;
pub const URI: u8 = 0x86;
const IP_ADDRESS: u8 = 0x87;

/// The type of an attribute as a dotted OID, and its value.
type Attribute<'a> = (String, Element<'a>);

/// The parts of a name in the order of their encoding, each with its attributes.
fn parts(name: Element<'_>) -> der::Result<Vec<Vec<Attribute<'_>>>> {
    let mut parts = Vec::new();
    for part in elements(name.content)? {
        let mut attributes = Vec::new();
        for pair in elements(part.content)? {
            let [id, value] = fields(pair.content)?;
            let id: ObjectIdentifier = ObjectIdentifier::from_der(id.encoded)?;
            attributes.push((id.to_string(), value));
        }
        parts.push(attributes);
    }
    Ok(parts)
}

/// The text of `X500Principal.getName()`, which users' ACLs hold.
pub fn distinguished_name(name: Element<'_>) -> der::Result<String> {
    let print = |part: &Vec<Attribute<'_>>| -> String {
        part.iter().map(attribute_text).collect::<Vec<_>>().join("+")
    };
    Ok(parts(name)?.iter().rev().map(print).collect::<Vec<_>>().join(","))
}

fn attribute_text((id, value): &Attribute<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| known == id).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(string(*value)) {
        return format!("{keyword}={}", escape(&text));
    }
    let mut text = format!("{}=#", keyword.unwrap_or(id));
    for byte in value.encoded {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// `None` also for invalid text: with replacement characters, two subjects would give one principal.
fn string(value: Element<'_>) -> Option<String> {
    match value.tag {
        UTF8 | PRINTABLE | IA5 | GENERAL => String::from_utf8(value.content.to_vec()).ok(),
        TELETEX => Some(value.content.iter().copied().map(char::from).collect()),
        BMP => {
            let (pairs, []) = value.content.as_chunks::<2>() else { return None };
            char::decode_utf16(pairs.iter().copied().map(u16::from_be_bytes))
                .collect::<Result<_, _>>()
                .ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    let blanks = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(blanks).len()..text.trim_end_matches(blanks).len();
    let mut escaped = String::new();
    for (at, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// The most specific one.
fn common_name(subject: Element<'_>) -> der::Result<Option<String>> {
    let found = parts(subject)?.into_iter().flatten().rfind(|(id, _)| id == COMMON_NAME);
    Ok(found.and_then(|(_, value)| string(value)))
}

/// The parts of the subject that name constraints bind in Java, encoded as alternative names: a
/// common name that is a host or an address, unless there is an alternative name of its kind, and
/// e-mail addresses, unless there is any.
pub fn names_in_subject(certificate: &Certificate<'_>) -> der::Result<Vec<u8>> {
    let alternatives = certificate.alternative_names()?;
    let is_of_host = |byte: u8| byte.is_ascii_alphanumeric() || b".-_*".contains(&byte);
    let host = common_name(certificate.subject)?.and_then(|name| match IpAddr::try_from(&*name) {
        Ok(IpAddr::V4(address)) => Some((IP_ADDRESS, address.as_ref().to_vec())),
        Ok(IpAddr::V6(address)) => Some((IP_ADDRESS, address.as_ref().to_vec())),
        Err(_) => name.bytes().all(is_of_host).then(|| (DNS_NAME, name.into_bytes())),
    });
    let mut names = match host {
        Some((tag, name)) if alternatives.iter().all(|it| it.tag != tag) => encode(tag, &name)?,
        _ => Vec::new(),
    };
    for (id, value) in parts(certificate.subject)?.into_iter().flatten() {
        if id == EMAIL_ADDRESS && alternatives.is_empty() {
            names.extend(encode(EMAIL, value.content)?);
        }
    }
    Ok(names)
}

/// Checks that a server's certificate is for `host`. The common name counts only where there is no
/// DNS name among the alternative ones, and never for an address.
pub fn check_host(
    certificate: &Certificate<'_>,
    host: &ServerName<'_>,
) -> Result<(), CertificateError> {
    let malformed = |_| CertificateError::BadEncoding;
    let alternatives = certificate.alternative_names().map_err(malformed)?;
    let of_kind = |tag| alternatives.iter().filter(move |name| name.tag == tag);
    let mut names: Vec<String> =
        of_kind(DNS_NAME).map(|name| String::from_utf8_lossy(name.content).into_owned()).collect();
    if names.is_empty() {
        names.extend(common_name(certificate.subject).map_err(malformed)?);
    }
    let addresses: Vec<_> = of_kind(IP_ADDRESS).filter_map(|name| address(name.content)).collect();
    let is_valid = match host {
        ServerName::DnsName(host) => names.iter().any(|name| matches_host(name, host.as_ref())),
        ServerName::IpAddress(host) => addresses.contains(host),
        _ => false,
    };
    if is_valid {
        return Ok(());
    }
    names.extend(addresses.into_iter().map(|it| ServerName::IpAddress(it).to_str().into_owned()));
    Err(CertificateError::NotValidForNameContext { expected: host.to_owned(), presented: names })
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(IpAddr::V4(Ipv4Addr::from(octets)));
    }
    let (pairs, []) = bytes.as_chunks::<2>() else { return None };
    let pairs = <[[u8; 2]; 8]>::try_from(pairs).ok()?;
    Some(IpAddr::V6(Ipv6Addr::from(pairs.map(u16::from_be_bytes))))
}

/// A `*` stands for any part of one label, other than the last.
fn matches_host(pattern: &str, host: &str) -> bool {
    let (pattern, host) = (pattern.to_ascii_lowercase(), host.to_ascii_lowercase());
    let patterns: Vec<_> = pattern.split('.').collect();
    let labels: Vec<_> = host.trim_end_matches('.').split('.').collect();
    let matches = |(pattern, label): (&&str, &&str)| match pattern.split_once('*') {
        Some((start, end)) => label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
        None => pattern == label,
    };
    patterns.len() == labels.len()
        && patterns.last() == labels.last()
        && patterns.iter().zip(&labels).all(matches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label_but_not_the_last() {
        for (pattern, host, expected) in [
            ("Kafka.Example.test", "kafka.example.TEST.", true),
            ("*.example.test", "kafka.example.test", true),
            ("kafka-*.example.test", "kafka-1.example.test", true),
            ("kafka-*.example.test", "other-1.example.test", false),
            ("*.example.test", "a.b.example.test", false),
            ("*.example.test", "example.test", false),
            ("ab*ba.test", "aba.test", false),
            ("*", "kafka", false),
            ("kafka.*", "kafka.test", false),
        ] {
            assert_eq!(matches_host(pattern, host), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn separators_and_outer_blanks_are_escaped() {
        assert_eq!(escape("a,CN=b+c"), r"a\,CN\=b\+c");
        assert_eq!(escape(" a b  "), r"\ a b\ \ ");
        assert_eq!(escape("#\"\\\0"), r#"\#\"\\\00"#);
    }
}
