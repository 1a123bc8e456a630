//! Whose rules a disk has for names and open files. `[P]`

/// The rules of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileRules {
    /// An open file can be replaced and deleted, and each topic can have a folder.
    Unix,
    /// See `windows_disk`.
    Windows,
}

impl FileRules {
    /// Why the partitions of a topic with a valid name cannot have folders, if so.
    ///
    /// A folder's name ends with a number, so only a device before the first dot can be in the way.
    /// Some versions of Windows allow such a folder, but its data could not move to the others.
    pub fn refusal_of_topic(self, topic: &str) -> Option<String> {
        let (stem, _) = topic.split_once('.')?;
        (self == Self::Windows && is_device(stem)).then(|| {
            format!(
                "Windows cannot have a folder for the topic '{topic}', because it reserves names \
                 that begin with '{stem}.' for a device"
            )
        })
    }
}

/// The list is in Microsoft's "Naming Files, Paths, and Namespaces".
fn is_device(stem: &str) -> bool {
    match stem.to_ascii_uppercase().as_bytes() {
        b"CON" | b"PRN" | b"AUX" | b"NUL" => true,
        [port @ .., b'1'..=b'9'] => port == b"COM" || port == b"LPT",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_windows_refuses_and_only_a_device_before_the_first_dot() {
        for topic in ["con.events", "NUL.x", "com1.a", "lpt9.", "Aux.a.b", "prn.."] {
            assert!(FileRules::Windows.refusal_of_topic(topic).unwrap().contains(topic));
            assert_eq!(FileRules::Unix.refusal_of_topic(topic), None);
        }
        for topic in ["con", "dot.", ".con", "a.con.b", "com.example", "com10.a", "con-a.b"] {
            assert_eq!(FileRules::Windows.refusal_of_topic(topic), None);
        }
    }
}
