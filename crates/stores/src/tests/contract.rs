//! What each store must do. For a real one, set `OTTLA_TEST_STORE` to the URL of a bucket and
//! `OTTLA_TEST_PLUGIN` to keys with its endpoint and credentials, and run the ignored test.

use std::io::ErrorKind;
use std::sync::Arc;

use ottla_system::sys::disk::{DiskFile, Open};
use ottla_system::sys::object_store::ObjectStore;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::removal::Order;

use super::parse;

/// No folder of Windows can have a wildcard in its name.
const ODD_PREFIX: &str = if cfg!(windows) { "a+b%20&é#~/c-" } else { "a+b%20&é#?*~/c-" };

pub fn file_of(bytes: &[u8]) -> Arc<dyn DiskFile> {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk::shared().open(&dir.path().join("segment"), Open::Create).unwrap();
    file.write_at(bytes, 0).unwrap();
    file
}

/// Leaves the object `kept`, in which another client can see the key.
async fn check(store: &dyn ObjectStore) {
    let key = "t/0/a.log";
    store.put("kept", "kept".into()).await.unwrap();
    let bytes = (0..251).collect::<Vec<u8>>().repeat(44_000);
    let file = file_of(&bytes);
    for len in [0, 1, 5 << 20, bytes.len() - 1] {
        store.put_file(key, Arc::clone(&file), len as u64).await.unwrap();
        store.abort_uploads(key).await.unwrap();
        for (start, chunk) in (0..).step_by(4 << 20).zip(bytes[..len].chunks(4 << 20)) {
            assert!(store.get(key, start..start + (4 << 20)).await.unwrap() == chunk);
        }
    }
    assert_ne!(store.get(key, 20 << 20..21 << 20).await.unwrap_err().kind(), ErrorKind::NotFound);
    store.delete(key, Order::Retention).await.unwrap();
    let too_long = store.put_file(key, file, bytes.len() as u64 + 1).await;
    assert_eq!(too_long.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    assert_eq!(store.get(key, 0..1).await.unwrap_err().kind(), ErrorKind::NotFound);
    store.abort_uploads(key).await.unwrap();
    store.delete(key, Order::Retention).await.unwrap();
}

#[tokio::test]
async fn a_directory_keeps_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let url = format!("file://{}/a%20b", dir.path().display());
    check(&*parse(&url, &format!("key.prefix={ODD_PREFIX}")).unwrap().open().unwrap()).await;
    assert!(dir.path().join(format!("a b/{ODD_PREFIX}kept")).exists());
}

/// `OTTLA_TEST_STORE` has the URL of a bucket, `OTTLA_TEST_PLUGIN` its endpoint and keys.
#[tokio::test]
#[ignore = "needs an S3 server: `compat-tests/run tiering` runs it"]
async fn a_server_keeps_the_contract() {
    let [url, plugin] =
        ["OTTLA_TEST_STORE", "OTTLA_TEST_PLUGIN"].map(|it| std::env::var(it).unwrap());
    let open = |url: &str, prefix: &str| {
        let settings = parse(url, &format!("{plugin} key.prefix={prefix}")).unwrap();
        let has = |words: [&str; 2]| {
            settings.options.keys().any(|it| words.iter().any(|word| it.contains(word)))
        };
        assert!(
            has(["key", "token"]) && has(["endpoint", "url"]),
            "no defaults of a cloud in tests"
        );
        settings.open_with(&[]).unwrap()
    };
    for prefix in ["contract/", ODD_PREFIX] {
        check(&*open(&url, prefix)).await;
    }
    let missing = open(&format!("{url}-missing"), "");
    for error in [
        missing.delete("a", Order::Retention).await.unwrap_err(),
        missing.get("a", 0..1).await.unwrap_err(),
    ] {
        println!("{error}");
        assert_ne!(error.kind(), ErrorKind::NotFound);
    }
}
