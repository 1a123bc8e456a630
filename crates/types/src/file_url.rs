//! `file:` URLs in settings. `[P]`

use std::path::Path;

/// The file for the path of a `file:` URL, in which slashes come before a drive of Windows, too.
pub fn file_of_url(path: &str) -> &str {
    let after_slashes = path.trim_start_matches('/');
    if Path::new(after_slashes).is_absolute() { after_slashes } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_drive_loses_its_slashes() {
        assert_eq!(file_of_url("///keys/a"), "///keys/a");
        assert_eq!(file_of_url("///C:/a"), if cfg!(windows) { "C:/a" } else { "///C:/a" });
    }
}
