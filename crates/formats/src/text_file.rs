//! Decodes text files, as editors and shells on any system save them.

use crate::reader::Utf16;

/// UTF-8, or UTF-16 with a byte-order mark, which Windows PowerShell writes for `>`.
pub fn decoded(bytes: Vec<u8>) -> Result<String, String> {
    let invalid = |valid: &[u8], encoding: &str| {
        format!("line {} is not {encoding}", valid.split(|byte| *byte == b'\n').count())
    };
    if let Some((mut utf16, rest)) = Utf16::after_mark(&bytes) {
        return utf16.decode(rest).map_err(|text| invalid(text.as_bytes(), "UTF-16"));
    }
    let text = str::from_utf8(&bytes).map_err(|it| invalid(&bytes[..it.valid_up_to()], "UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_marks_are_not_text() {
        for bytes in [&b"{}"[..], b"\xef\xbb\xbf{}", b"\xff\xfe{\0}\0", b"\xfe\xff\0{\0}"] {
            assert_eq!(decoded(bytes.to_vec()).unwrap(), "{}");
        }
        assert_eq!(decoded(b"a\n\xe4".to_vec()).unwrap_err(), "line 2 is not UTF-8");
    }
}
