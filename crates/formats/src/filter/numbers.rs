//! Reads binary numbers in keys, values and headers, as Java's serializers write them. `[P]`
//!
//! Each function returns the name of the type, and the number as text.

/// Reads a big-endian integer of 2, 4 or 8 bytes.
pub fn integer(bytes: &[u8]) -> Option<(&'static str, String)> {
    Some(match bytes.len() {
        2 => ("int16", i16::from_be_bytes(*bytes.first_chunk()?).to_string()),
        4 => ("int32", i32::from_be_bytes(*bytes.first_chunk()?).to_string()),
        8 => ("int64", i64::from_be_bytes(*bytes.first_chunk()?).to_string()),
        _ => return None,
    })
}

/// Reads an integer of 4 or 8 bytes, but only if its first byte shows that it is no text.
pub fn guess_integer(bytes: &[u8]) -> Option<(&'static str, String)> {
    if matches!(bytes, [0 | 255, _, _, _, ..]) { integer(bytes) } else { None }
}

/// Reads a big-endian floating-point number of 4 or 8 bytes.
pub fn float(bytes: &[u8]) -> Option<(&'static str, String)> {
    Some(match bytes.len() {
        4 => ("float", f32::from_be_bytes(*bytes.first_chunk()?).to_string()),
        8 => ("double", f64::from_be_bytes(*bytes.first_chunk()?).to_string()),
        _ => return None,
    })
}

/// Reads a header that is a binary number, as in Spring's dead letters.
pub fn header_number(name: &[u8], bytes: &[u8]) -> Option<(&'static str, String)> {
    // Spring's retry topics write numbers with as few bytes as they need.
    if name.starts_with(b"retry_topic-") && bytes.len() <= 8 && matches!(bytes, [0..32, ..]) {
        let number = bytes.iter().fold(0, |number, byte| (number << 8) | u64::from(*byte));
        return Some(("integer", number.to_string()));
    }
    if name.ends_with(b"_schema_id") { None } else { guess_integer(bytes) }
}
