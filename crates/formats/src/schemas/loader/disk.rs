//! Everything that loaders learn from the file system, so that several loaders ask only once, and so
//! that a caller can tell later whether their results still hold.

use std::cell::{Cell, OnceCell, RefCell};
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use ottla_types::{Sort as _, SortedMap};

use super::source::{Source, ending, format_of, is_descriptor_set};

/// The limit for all files that are read for one schema, including those that are only searched.
pub(super) const MAX_READ_BYTES: u64 = 64 << 20;
/// The limit for the files and folders that are listed for one schema.
pub(super) const MAX_ENTRIES: usize = 200_000;
/// A larger `.json` file in a folder is taken for data.
const MAX_JSON_BYTES: u64 = 1 << 20;
/// After this many searches in the same files, parsing all of them is cheaper than another search.
const SEARCHES_BEFORE_INDEX: usize = 16;

/// The subfolders and possible schema files of a folder. The flag is true for a subfolder.
pub(super) type Listing = Rc<[(PathBuf, bool)]>;

/// An existing file or folder, after all links have been followed.
#[derive(Clone, Hash)]
pub(super) struct Place {
    pub path: PathBuf,
    pub is_folder: bool,
    pub is_file: bool,
}

/// A kind of question about a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Question {
    Place,
    Bytes,
    Listing,
    Names,
}

/// The hashes of all answers that the file system has given.
#[derive(Debug, Default)]
pub struct Observations {
    answers: SortedMap<(Question, PathBuf), u64>,
    /// True if a result also depends on something that is not among the answers.
    has_gap: bool,
}

impl Observations {
    /// Returns true if the file system still gives the same answers. It compares the contents of files,
    /// so it does not depend on their times.
    pub fn still_hold(&self) -> bool {
        let holds = |((question, path), answer): (&(Question, PathBuf), &u64)| {
            let now = match question {
                Question::Place => hash(&place_of(path)),
                Question::Bytes => hash(&bytes_of_regular_file(path)),
                Question::Listing => hash(&list(path, MAX_ENTRIES).0),
                Question::Names => hash(&names_in(path)),
            };
            now == *answer
        };
        !self.has_gap && self.answers.iter().all(holds)
    }
}

/// A view of the file system that loaders can share.
#[derive(Default)]
pub struct Disk {
    places: RefCell<SortedMap<PathBuf, Result<Place, String>>>,
    listings: RefCell<SortedMap<PathBuf, Listing>>,
    /// The files that have been read, by path and format.
    pub(super) sources: RefCell<SortedMap<(PathBuf, &'static str), Rc<Source>>>,
    /// The files that have been searched, by their folder and a text that says which were chosen.
    pub(super) file_sets: RefCell<SortedMap<(PathBuf, String), Rc<FileSet>>>,
    /// The size of the files in `sources`, or the maximum after a read has failed.
    held_bytes: Cell<u64>,
    observations: RefCell<Observations>,
    /// The number of files that were opened or searched.
    #[cfg(test)]
    pub file_visits: Cell<usize>,
}

impl Disk {
    /// Returns what has been observed so far.
    pub fn take_observations(&self) -> Observations {
        self.observations.take()
    }

    /// Notes that a result depends on something that was not observed here.
    pub fn note_gap(&self) {
        self.observations.borrow_mut().has_gap = true;
    }

    /// Observes where a path leads. Like the next two functions, call it before using the path.
    pub fn observe_place(&self, path: &Path) {
        let _ = self.place(path);
    }

    /// Observes the contents of a file.
    pub fn observe_file(&self, path: &Path) {
        let bytes = bytes_of_regular_file(path);
        if bytes.is_none() && path.exists() {
            self.note_gap();
        }
        self.note(Question::Bytes, path, &bytes);
    }

    /// Observes the names in a folder.
    pub fn observe_names(&self, folder: &Path) {
        self.observe_place(folder);
        self.note(Question::Names, folder, &names_in(folder));
    }

    /// Reads a whole file, and observes its contents.
    pub fn read(&self, path: &Path, limit: u64) -> Result<Vec<u8>, String> {
        #[cfg(test)]
        self.file_visits.update(|count| count + 1);
        let bytes = read(path, limit);
        let size = bytes.as_ref().map_or(u64::MAX, |it| it.len() as u64);
        self.held_bytes.update(|held| held.saturating_add(size));
        match &bytes {
            Ok(bytes) => self.note(Question::Bytes, path, &Some(bytes)),
            Err(_) => self.note_gap(),
        }
        bytes
    }

    /// Prepares for another loader. Each has its own limit, so it must not inherit a failed read.
    pub(super) fn make_room(&self) {
        if self.held_bytes.get() > MAX_READ_BYTES {
            self.held_bytes.set(0);
            self.sources.take();
            self.file_sets.take();
        }
    }

    pub(super) fn place(&self, path: &Path) -> Result<Place, String> {
        if let Some(known) = self.places.borrow().get(path) {
            return known.clone();
        }
        let place = place_of(path);
        self.note(Question::Place, path, &place);
        let mut places = self.places.borrow_mut();
        if let Ok(found) = &place {
            places.insert(found.path.clone(), place.clone());
        }
        places.insert(path.into(), place.clone());
        place
    }

    /// Lists a folder, and adds the number of entries that it has examined to `entries`.
    pub(super) fn listing(&self, folder: &Path, entries: &mut usize) -> Result<Listing, String> {
        if let Some(known) = self.listings.borrow().get(folder) {
            return Ok(Rc::clone(known));
        }
        let (listing, count) = list(folder, MAX_ENTRIES.saturating_sub(*entries));
        *entries += count;
        if *entries > MAX_ENTRIES {
            self.note_gap();
            return Err(format!("the search for files has ended after {MAX_ENTRIES} of them"));
        }
        self.note(Question::Listing, folder, &listing);
        let listing = Rc::from(listing);
        self.listings.borrow_mut().insert(folder.into(), Rc::clone(&listing));
        Ok(listing)
    }

    fn note(&self, question: Question, path: &Path, answer: &impl Hash) {
        let answer = hash(answer);
        let mut observations = self.observations.borrow_mut();
        let earlier = observations.answers.insert((question, path.into()), answer);
        observations.has_gap |= earlier.is_some_and(|it| it != answer);
    }
}

/// Files in which loaders search for the definitions of types.
pub(super) struct FileSet {
    pub all: Vec<Rc<Source>>,
    searches: Cell<usize>,
    by_type: OnceCell<SortedMap<String, Vec<Rc<Source>>>>,
}

impl FileSet {
    pub fn new(all: Vec<Rc<Source>>) -> Self {
        Self { all, searches: Cell::new(0), by_type: OnceCell::new() }
    }

    /// Returns the files that may define a type. At first these are all files, because most of them need
    /// not be parsed for a few searches.
    pub fn candidates(&self, name: &str) -> &[Rc<Source>] {
        self.searches.update(|count| count + 1);
        if self.searches.get() <= SEARCHES_BEFORE_INDEX {
            return &self.all;
        }
        let by_type = self.by_type.get_or_init(|| {
            let mut by_type = SortedMap::<_, Vec<_>>::new();
            for file in &self.all {
                for definition in file.types() {
                    by_type.entry(definition.name.clone()).or_default().push(Rc::clone(file));
                }
            }
            by_type
        });
        by_type.get(name).map_or(&[], Vec::as_slice)
    }
}

fn hash(answer: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    answer.hash(&mut hasher);
    hasher.finish()
}

fn place_of(path: &Path) -> Result<Place, String> {
    let failed = |error| format!("{}: {error}", path.display());
    let kind = fs::metadata(path).map_err(failed)?.file_type();
    let path = path.canonicalize().map_err(failed)?;
    Ok(Place { path, is_folder: kind.is_dir(), is_file: kind.is_file() })
}

fn read(path: &Path, limit: u64) -> Result<Vec<u8>, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    if file.metadata().is_ok_and(|it| it.len() > limit) {
        return Err(format!("the limit for all files is {} MiB", MAX_READ_BYTES >> 20));
    }
    let mut bytes = Vec::new();
    file.take(limit).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}

/// A named pipe can be read only once, so this leaves it alone.
fn bytes_of_regular_file(path: &Path) -> Option<Vec<u8>> {
    path.is_file().then(|| read(path, MAX_READ_BYTES).ok())?
}

fn names_in(folder: &Path) -> Option<Vec<PathBuf>> {
    let mut names = Vec::from_iter(fs::read_dir(folder).ok()?.flatten().map(|it| it.path()));
    names.order();
    Some(names)
}

/// Returns a folder's listing, and the number of entries examined. That is at most one above `limit`.
fn list(folder: &Path, limit: usize) -> (Vec<(PathBuf, bool)>, usize) {
    let mut listing = Vec::new();
    let mut count = 0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten().take(limit + 1) {
        count += 1;
        let name = entry.file_name();
        if name.as_encoded_bytes().starts_with(b".") || name == "node_modules" {
            continue;
        }
        let path = entry.path();
        // Links to folders are not followed, since they can form a cycle.
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            listing.push((path, true));
        } else if may_be_schema(&path) {
            listing.push((path, false));
        }
    }
    (listing, count)
}

fn may_be_schema(path: &Path) -> bool {
    let ending = ending(path);
    (format_of(path).is_some() || is_descriptor_set(path) || ending == "avdl")
        && path
            .metadata()
            .is_ok_and(|it| it.is_file() && (ending != "json" || it.len() <= MAX_JSON_BYTES))
}
