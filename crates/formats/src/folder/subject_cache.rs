//! Keeps the subjects of a folder between two readings, because registering them is slow.

use std::path::Path;
use std::rc::Rc;

use super::{Result, Subjects};
use crate::schemas::loader::{Disk, Observations};

/// The last result of reading one folder's subjects. It is used again only while everything that the
/// reading has learnt from the file system is still true, including which files did not exist.
#[derive(Debug, Default)]
pub struct SubjectCache {
    /// A folder is read without reserved ids, and sometimes again with some.
    readings: [Option<Reading>; 2],
    /// The number of times that the schemas were registered.
    #[cfg(test)]
    pub(super) misses: usize,
}

#[derive(Debug)]
struct Reading {
    reserved: i32,
    observations: Observations,
    subjects: Subjects,
    warnings: Vec<String>,
}

impl SubjectCache {
    /// Returns what [`Subjects::read`] would return now.
    pub(super) fn read(
        &mut self,
        folder: &Path,
        reserved: i32,
        warnings: &mut Vec<String>,
    ) -> Result<Subjects> {
        let slot = &mut self.readings[usize::from(reserved != 0)];
        let valid =
            slot.take().filter(|it| it.reserved == reserved && it.observations.still_hold());
        let reading = match valid {
            Some(reading) => reading,
            None => {
                #[cfg(test)]
                {
                    self.misses += 1;
                }
                let disk = Rc::<Disk>::default();
                let mut warnings = Vec::new();
                let subjects = Subjects::read_from(&disk, folder, reserved, &mut warnings)?;
                Reading { reserved, observations: disk.take_observations(), subjects, warnings }
            }
        };
        let reading = slot.insert(reading);
        warnings.extend_from_slice(&reading.warnings);
        // A load changes the ids in its copy.
        Ok(reading.subjects.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ottla_config::table;

    use super::*;
    use crate::folder::Folder;

    fn write(root: &Path, name: &str, text: &str) {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn record(name: &str, field_type: &str) -> String {
        let field = format!(r#"{{"name": "f", "type": "{field_type}"}}"#);
        format!(r#"{{"type": "record", "name": "{name}", "fields": [{field}]}}"#)
    }

    #[test]
    fn subjects_are_registered_again_only_if_a_file_that_they_depend_on_changes() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let proto = |body: &str| format!("syntax = \"proto3\"; {body}");
        let line = r#"{"subject": "u-value", "file": "../src/u.avsc"}"#;
        let pinned = r#"{"subject": "x", "version": 1, "id": 9, "file": "../x.avsc"}"#;
        for (name, text) in [
            (".git/HEAD", ""),
            ("seed/topics.txt", "a\n"),
            ("seed/subjects.jsonl", &format!("{line}\n{pinned}\n")),
            ("seed/schemas/a-value.avsc", &record("A", "Near")),
            ("seed/schemas/types/near.avsc", &record("Near", "int")),
            ("seed/schemas/p.proto", &proto("import \"i/i.proto\"; message P { I i = 1; }")),
            ("i/i.proto", &proto("message I {}")),
            ("src/u.avsc", &record("U", "Far")),
            ("lib/far.avsc", &record("Far", "int")),
            ("x.avsc", r#""int""#),
        ] {
            write(root, name, text);
        }
        let mut cache = SubjectCache::default();
        let seed = root.join("seed");
        let contents = |it: Folder| (Vec::from_iter(it.subjects.registry.records()), it.warnings);
        let mut open = || {
            let cached = Folder::open_with(&seed, table(), &mut cache).map(contents);
            assert_eq!(cached, Folder::open(&seed, table()).map(contents));
            (cached, cache.misses)
        };
        let mut last = open();
        assert!(last.0.is_ok(), "{last:?}");
        write(root, "seed/records/a.jsonl", "");
        write(root, "notes.txt", "");
        assert_eq!(open().0, last.0);
        last = open();
        // The edits keep the size of most files, and follow each other within one tick of a file's time.
        for (name, text) in [
            ("seed/schemas/a-value.avsc", &*record("B", "Near")),
            ("seed/schemas/types/near.avsc", &record("Near", "long")),
            ("lib/far.avsc", &record("Far", "long")),
            ("src/nearer.avsc", &record("Far", "null")),
            ("i/i.proto", &proto("message I { int32 a = 1; }")),
            ("seed/schemas/i/i.proto", &proto("message I { int32 b = 1; }")),
            ("x.avsc", r#""long""#),
            ("seed/subjects.jsonl", line),
            ("seed/schemas/new.avsc", r#""int""#),
            ("seed/schemas/b-value/1.avsc", r#""int""#),
            ("seed/schemas/b-value/2.avsc", r#""int""#),
        ] {
            assert_eq!(open(), last, "before {name}");
            write(root, name, text);
            let next = open();
            assert!(next.0.is_ok() && next.0 != last.0 && next.1 == last.1 + 1, "{name}: {next:?}");
            last = next;
        }
        fs::remove_file(root.join("seed/schemas/types/near.avsc")).unwrap();
        assert!(open().0.is_err());
    }

    #[test]
    fn a_load_does_not_change_the_cached_subjects() {
        let root = tempfile::tempdir().unwrap();
        write(root.path(), "schemas/a.avsc", r#""int""#);
        let mut cache = SubjectCache::default();
        cache.read(root.path(), 0, &mut Vec::new()).unwrap().registry.reserve_ids(50);
        let second = cache.read(root.path(), 0, &mut Vec::new()).unwrap();
        assert_eq!((second.registry.highest_id(), cache.misses), (1, 1));
    }

    #[test]
    fn subjects_that_share_types_visit_each_file_a_few_times() {
        let visits = |subjects: usize| {
            let root = tempfile::tempdir().unwrap();
            for number in 0..subjects {
                let shared = format!("T{}", number / 2);
                write(
                    root.path(),
                    &format!("schemas/types/{shared}.avsc"),
                    &record(&shared, "int"),
                );
                let subject = record(&format!("S{number}"), &shared);
                write(root.path(), &format!("schemas/s{number}-value.avsc"), &subject);
            }
            let disk = Rc::<Disk>::default();
            let read = Subjects::read_from(&disk, root.path(), 0, &mut Vec::new()).unwrap();
            assert_eq!(read.registry.subject_count(), subjects * 3 / 2);
            disk.file_visits.get()
        };
        // Without sharing, each subject would open and search all 240 files.
        assert!(visits(160) < 160 * 30);
    }
}
