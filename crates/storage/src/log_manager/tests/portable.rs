//! Logs on a disk like that of macOS: names ignore case, and a volume cannot be synced as a whole.

use super::*;
use crate::sys::disk::{DiskFile, DiskLock, Entry};
use crate::sys::removal::Order;

#[derive(Debug)]
struct MacDisk(MemoryDisk);

impl MacDisk {
    /// The path in the spelling of the entries that exist.
    fn resolve(&self, path: &Path) -> PathBuf {
        path.iter().fold(PathBuf::new(), |parent, part| {
            let entries = self.0.list(&parent).unwrap_or_default();
            let found = entries.iter().find(|entry| part.eq_ignore_ascii_case(&entry.name));
            parent.join(found.map_or(part, |entry| entry.name.as_ref()))
        })
    }
}

impl Disk for MacDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(&self.resolve(path), how)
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
        Ok(Box::new(MacLock))
    }
}

#[derive(Debug)]
struct MacLock;

impl DiskLock for MacLock {
    fn can_sync_all(&self) -> bool {
        false
    }
    fn sync_all_beside(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

fn load(site: &Site) -> Arc<LogStore> {
    let store = site.open_on(Arc::new(MacDisk(site.disk.clone()))).unwrap();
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
