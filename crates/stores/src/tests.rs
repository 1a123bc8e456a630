//! Settings, a directory, and S3 servers that misbehave. `compat-tests/run tiering` uses a real one.

use std::io::ErrorKind;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::StoreSettings;
use crate::sys::disk::Open;
use crate::sys::object_store::ObjectStore;
use crate::sys::random::Random;
use crate::sys::real_disk::RealDisk;

/// The plugin's settings are separated by spaces.
fn parse(url: &str, plugin: &str) -> Result<StoreSettings, String> {
    let pairs = plugin.split(' ').filter_map(|setting| setting.split_once('='));
    StoreSettings::parse(
        Some(url),
        &pairs.map(|(key, it)| (key.into(), it.into())).collect::<Vec<_>>(),
    )
}

#[test]
fn what_is_not_supported_is_refused_by_name() {
    for setting in [
        "encryption.enabled=TRUE",
        "compression.enabled=true",
        "segment.format=iceberg",
        "key.prefix=/a",
        "chunk.size=0",
        "storage.s3.bucket.name=c",
        "storage.aws.credentials.provider.class=Mine",
    ] {
        let error = parse("s3://b", setting).err().unwrap();
        assert!(error.contains(setting.split('=').next().unwrap()), "{error}");
    }
    let settings = parse("s3://b/p", "encryption.enabled=false fetch.chunk.cache.size=1").unwrap();
    assert_eq!(settings.to_string(), "s3://b/p/");
    assert_eq!(settings.ignored(), ["fetch.chunk.cache.size"]);
}

#[test]
fn no_url_or_connection_string_shows_its_secret() {
    let pieces =
        ["s3://", "az://", "b", "/", "..", ";", "=", "é", "a:SECRET@", "?SECRET", "AccountName=a;"];
    let random = Random::from_seed(1);
    let text =
        || -> String { (0..=random.below(5)).map(|_| pieces[random.below(11) as usize]).collect() };
    let mut accepted = 0;
    for _ in 0..5000 {
        let parsed = parse(&text(), &format!("storage.azure.connection.string={}", text()));
        accepted += usize::from(parsed.is_ok());
        assert!(!parsed.map_or_else(|error| error, |it| it.to_string()).contains("SECRET"));
    }
    assert!(accepted > 10, "{accepted}");
}

#[tokio::test]
async fn a_directory_keeps_objects_and_notices_when_it_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path().join("the objects");
    let store =
        parse(&format!("file://{}", root.display()), "key.prefix=p-").unwrap().open().unwrap();
    let file = RealDisk::shared().open(&dir.path().join("segment"), Open::Create).unwrap();
    file.write_at(b"end", 6 << 20).unwrap();
    store.put_file("t/a.log", file, (6 << 20) + 3).await.unwrap();
    assert_eq!(store.get("t/a.log", 6 << 20..7 << 20).await.unwrap(), "end");
    std::fs::write(root.join("p-t/a.log#1"), "interrupted").unwrap();
    for _ in 0..2 {
        store.abort_uploads("t/a.log").await.unwrap();
        store.delete("t/a.log").await.unwrap();
    }
    assert_eq!(store.get("t/a.log", 0..1).await.unwrap_err().kind(), ErrorKind::NotFound);
    std::fs::remove_dir(root).unwrap();
    assert!(store.delete("t/a.log").await.is_err() && store.put("b", "".into()).await.is_err());
}

/// A store whose server has one response for all requests.
async fn served(status: &str, body: &str) -> Arc<dyn ObjectStore> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let settings = format!(
        "storage.s3.endpoint.url=http://{} storage.aws.access.key.id=KEY storage.aws.secret.access.key=SECRET",
        listener.local_addr().unwrap()
    );
    let response = format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            drop(socket.read(&mut [0; 4096]).await);
            drop(socket.write_all(response.as_bytes()).await);
        }
    });
    parse("s3://b", &settings).unwrap().open().unwrap()
}

#[tokio::test]
async fn an_error_has_its_code_and_nothing_else_of_the_response() {
    let store = served("403 Forbidden", "<Code>AccessDenied</Code><Token>ECHO</Token>").await;
    let error = store.get("a", 0..1).await.unwrap_err().to_string();
    assert!(error.contains("AccessDenied") && !error.contains("ECHO"), "{error}");
    store.abort_uploads("a").await.unwrap();
}

#[tokio::test]
async fn a_missing_bucket_is_no_deletion() {
    served("404 Not Found", "<Code>NoSuchKey</Code>").await.delete("a").await.unwrap();
    let error = served("404 Not Found", "<Code>NoSuchBucket</Code>").await.delete("a").await;
    assert!(error.unwrap_err().to_string().contains("NoSuchBucket"));
}

#[tokio::test]
async fn another_range_than_the_requested_one_is_an_error() {
    assert!(served("200 OK", "whole").await.get("a", 1..2).await.is_err());
    let long = served("206 Partial Content", &"x".repeat(2 << 20)).await.get("a", 1..2).await;
    assert!(long.unwrap_err().to_string().contains("longer than requested"));
}
