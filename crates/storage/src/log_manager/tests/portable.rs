//! Logs on a disk like those of macOS and Windows: names ignore case, a volume cannot be synced as a
//! whole, and a folder with open files cannot be renamed.

use ottla_system::sys::disk::{DiskFile, DiskLock, Entry};
use ottla_system::sys::removal::Order;

use super::*;

const EACCES: i32 = if cfg!(windows) { 5 } else { 13 };
const NEW_TOPIC: TopicId = TopicId::from_u128(9999);

#[derive(Debug)]
struct DesktopDisk(MemoryDisk, Mutex<Vec<(PathBuf, Weak<dyn DiskFile>)>>);

impl DesktopDisk {
    /// The path in the spelling of the entries that exist.
    fn resolve(&self, path: &Path) -> PathBuf {
        path.iter().fold(PathBuf::new(), |parent, part| {
            let entries = self.0.list(&parent).unwrap_or_default();
            let found = entries.iter().find(|entry| part.eq_ignore_ascii_case(&entry.name));
            parent.join(found.map_or(part, |entry| entry.name.as_ref()))
        })
    }
}

impl Disk for DesktopDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.0.open(&self.resolve(path), how)?;
        self.1.lock().push((self.resolve(path), Arc::downgrade(&file)));
        Ok(file)
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir_all(&self.resolve(path))
    }
    fn list(&self, path: &Path) -> io::Result<Vec<Entry>> {
        self.0.list(&self.resolve(path))
    }
    fn exists(&self, path: &Path) -> bool {
        self.0.exists(&self.resolve(path))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut open = self.1.lock();
        open.retain(|(_, file)| file.strong_count() > 0);
        if open.iter().any(|(path, _)| path.parent() == Some(from)) {
            return Err(io::Error::from_raw_os_error(EACCES));
        }
        self.0.rename(&self.resolve(from), &self.resolve(to))
    }
    fn delete_file(&self, path: &Path, why: Order) -> io::Result<()> {
        self.0.delete_file(&self.resolve(path), why)
    }
    fn delete_dir(&self, path: &Path, why: Order) -> io::Result<()> {
        self.0.delete_dir(&self.resolve(path), why)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(&self.resolve(path))
    }
    fn space(&self, path: &Path) -> io::Result<(u64, u64)> {
        self.0.space(path)
    }
    fn lock(&self, _: &Path) -> io::Result<Box<dyn DiskLock>> {
        Ok(Box::new(DesktopLock))
    }
}

#[derive(Debug)]
struct DesktopLock;

impl DiskLock for DesktopLock {
    fn can_sync_all(&self) -> bool {
        false
    }
    fn sync_all_beside(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn load(site: &Site) -> Arc<LogStore> {
    let store = site.open_on(Arc::new(DesktopDisk(site.disk.clone(), Mutex::default()))).unwrap();
    store.load(&|_| small(), &topic_of, &|_| None).unwrap();
    store
}

#[test]
fn a_clean_stop_is_durable_without_a_sync_of_the_volume() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    let held: Vec<_> = (0..20).map(|partition| take(&store, partition)).collect();
    for log in &held {
        fill(&mut log.0.lock(), 30);
    }
    let end = held[0].0.lock().log_end_offset();
    store.close_clean(42);
    drop((held, store));
    site.disk.power_lost(&Random::from_seed(1));
    let store = load(&site);
    assert_eq!(store.previous_broker_epoch(), 42);
    for partition in 0..20 {
        assert_eq!(take(&store, partition).0.lock().log_end_offset(), end);
    }
}

#[test]
fn a_topic_that_differs_in_case_cannot_open_or_delete_the_others_log() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    let held = take(&store, 0);
    fill(&mut held.0.lock(), 30);
    let end = held.0.lock().log_end_offset();
    site.disk.remove_file(Path::new("/a/t-0/partition.metadata")).unwrap();
    let upper = TopicPartition::new("T", 0);
    let error = store.open_log(&upper, TopicId::from_u128(8888), small(), ANYWHERE).unwrap_err();
    assert!(error.to_string().contains("ignores case, and t-0 exists"), "{error}");
    store.delete(&[upper], Order::TopicDeleted).unwrap();
    assert!(store.all_online());
    drop((held, store));
    assert_eq!(take(&load(&site), 0).0.lock().log_end_offset(), end);
}

#[test]
fn a_log_cannot_move_onto_one_that_differs_in_case() {
    let site = Site::new(&["/a", "/b"]);
    let store = load(&site);
    let (upper, target) = (TopicPartition::new("T", 0), &store.directories()[1]);
    let mut log = store.open_log(&upper, TopicId::from_u128(8888), small(), ANYWHERE).unwrap();
    let future = store.create_future(&upper, &log, target).unwrap();
    store.open_log(&name(0), TOPIC, small(), DirectoryChoice::Require(target.id())).unwrap();
    store.promote(&upper, &mut log, &future).unwrap_err();
    store.drop_future(&upper, &future);
    assert!(store.create_future(&upper, &log, target).is_err());
    assert!(store.all_online());
    assert!(site.entries("/a").contains("T-0") && site.entries("/b").contains("t-0"));
}

/// True if the owner of a refused log is told to try again.
pub(super) fn is_name_freed(store: &LogStore) -> bool {
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    std::pin::pin!(store.name_freed()).poll(&mut context).is_ready()
}

/// Deletes a log with records, and returns a file of it that is still open.
fn delete_while_read(store: &LogStore) -> Arc<dyn DiskFile> {
    let held = take(store, 0);
    fill(&mut held.0.lock(), 30);
    let file = store.disk().open(Path::new("/a/t-0/partition.metadata"), Open::Read).unwrap();
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    file
}

#[test]
fn a_log_that_differs_in_case_follows_the_deletion_of_the_other() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    let _held = take(&store, 0);
    let open = || store.open_log(&TopicPartition::new("T", 0), NEW_TOPIC, small(), ANYWHERE);
    assert!(open().is_err() && !is_name_freed(&store));
    store.delete(&[name(0)], Order::TopicDeleted).unwrap();
    assert!(is_name_freed(&store) && open().is_ok());
}

#[test]
fn a_busy_folder_is_deleted_when_it_is_free_and_no_new_log_gets_its_records() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    let file = delete_while_read(&store);
    store.run_removals();
    // The same topic returns if its replica is moved away and back.
    for topic in [TOPIC, NEW_TOPIC] {
        let error = store.open_log(&name(0), topic, small(), ANYWHERE).unwrap_err();
        assert!(error.to_string().contains("in use"), "{error}");
    }
    assert!(store.all_online() && !is_name_freed(&store));
    drop(file);
    store.remove_deleted_now();
    assert!(is_name_freed(&store));
    assert!(!site.entries("/a").iter().any(|entry| entry.starts_with("t-0")));
    assert_eq!(take(&store, 0).0.lock().log_end_offset(), Offset::ZERO);
}

#[test]
fn a_new_log_is_not_deleted_in_place_of_a_busy_folder_that_was_removed_by_hand() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    drop(delete_while_read(&store));
    site.disk.remove_dir_all(Path::new("/a/t-0")).unwrap();
    drop(take(&store, 0));
    store.remove_deleted_now();
    assert!(store.all_online() && site.entries("/a").contains("t-0"));
}

#[test]
fn a_folder_that_an_operator_has_put_in_place_of_a_busy_one_stays() {
    for has_topic_id in [true, false] {
        let site = Site::new(&["/a"]);
        let store = load(&site);
        fill(&mut take(&store, 1).0.lock(), 30);
        drop(delete_while_read(&store));
        let folder = Path::new("/a/t-0");
        site.disk.remove_dir_all(folder).unwrap();
        site.disk.rename(Path::new("/a/t-1"), folder).unwrap();
        if !has_topic_id {
            site.disk.remove_file(&folder.join("partition.metadata")).unwrap();
        }
        store.remove_deleted_now();
        assert!(store.all_online() && site.disk.exists(folder));
    }
}

#[test]
fn a_busy_folder_is_not_forgotten_while_its_topic_id_cannot_be_read() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    drop(delete_while_read(&store));
    site.disk.allow_open(0);
    store.remove_deleted_now();
    site.disk.allow_open(usize::MAX);
    store.remove_deleted_now();
    assert!(store.all_online() && !site.entries("/a").contains("t-0"));
}

#[test]
fn a_folder_that_stays_busy_over_a_restart_is_set_aside_and_never_loaded() {
    let site = Site::new(&["/a"]);
    let store = load(&site);
    let file = delete_while_read(&store);
    store.close_clean(42);
    let disk = store.disk().clone();
    drop(store);
    let store = site.open_on(disk).unwrap();
    assert_eq!(store.previous_broker_epoch(), -1);
    // The metadata have its topic, as after a move to a directory that is now offline.
    assert_eq!(store.load(&|_| small(), &topic_of, &|_| None).unwrap().strays, 1);
    assert!(store.open_log(&name(0), TOPIC, small(), ANYWHERE).is_err());
    drop(file);
    store.remove_deleted_now();
    assert!(store.all_online() && site.entries("/a").iter().any(|it| it.ends_with("-stray")));
    assert_eq!(take(&store, 0).0.lock().log_end_offset(), Offset::ZERO);
}

#[test]
fn a_log_gets_no_second_copy_while_a_cancelled_one_is_busy() {
    let site = Site::new(&["/a", "/b"]);
    let store = load(&site);
    let log = store.open_log(&name(0), TOPIC, small(), ANYWHERE).unwrap();
    let begin = || store.create_future(&name(0), &log, &store.directories()[1]);
    let future = begin().unwrap();
    let file = store.disk().open(&future.lock().dir().join("partition.metadata"), Open::Read);
    store.drop_future(&name(0), &future);
    assert!(begin().is_err());
    drop(file);
    assert!(begin().is_ok());
}

#[test]
fn a_move_closes_the_files_of_the_folders_that_it_renames() {
    let site = Site::new(&["/a", "/b"]);
    let store = load(&site);
    let mut log = store.open_log(&name(0), TOPIC, small(), ANYWHERE).unwrap();
    let future = store.create_future(&name(0), &log, &store.directories()[1]).unwrap();
    store.promote(&name(0), &mut log, &future).unwrap();
    assert!(store.all_online());
    assert!(!site.entries("/a").contains("t-0") && site.entries("/b").contains("t-0"));
}
