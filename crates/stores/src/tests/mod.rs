//! Settings and a directory.

mod contract;
mod servers;

use std::io::ErrorKind;
use std::sync::Arc;

use ottla_system::sys::disk::Open;
use ottla_system::sys::random::Random;
use ottla_system::sys::real_disk::RealDisk;
use ottla_system::sys::removal::Order;

use super::StoreSettings;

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
        "key.prefix=a//b",
        "key.prefix=../",
        "custom.metadata.fields.include=OBJECT_KEY",
        "storage.backend.class=Mine",
        "storage.proxy.host=a",
        "storage.s3.sse.kms.key=a",
        "storage.aws.credentials.file=a",
        "storage.aws.access.key.id=a",
        "storage.s3.storage.class=GLACIER",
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
    let pieces = [
        "s3://",
        "az://",
        "file:///?",
        "#SECRET",
        "b",
        "/",
        "..",
        ";",
        "=",
        "é",
        "a:SECRET@",
        "?SECRET",
        "AccountName=a;",
    ];
    let random = Random::from_seed(1);
    let text =
        || -> String { (0..=random.below(5)).map(|_| pieces[random.below(13) as usize]).collect() };
    let mut accepted = 0;
    for _ in 0..5000 {
        let parsed = parse(&text(), &format!("storage.azure.connection.string={}", text()));
        accepted += usize::from(parsed.is_ok());
        assert!(!parsed.map_or_else(|error| error, |it| format!("{it} {it:?}")).contains("SECRET"));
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
        store.delete("t/a.log", Order::Retention).await.unwrap();
    }
    assert_eq!(store.get("t/a.log", 0..1).await.unwrap_err().kind(), ErrorKind::NotFound);
    std::fs::remove_dir(root).unwrap();
    assert!(
        store.delete("t/a.log", Order::Retention).await.is_err()
            && store.put("b", "".into()).await.is_err()
    );
}

#[test]
fn incomplete_credentials_do_not_lead_to_the_role_of_the_machine() {
    let open = |provider: &str, names: &[&str]| {
        let class =
            format!("software.amazon.awssdk.auth.credentials.{provider}CredentialsProvider");
        let settings = parse("s3://b", &format!("storage.aws.credentials.provider.class={class}"));
        let variables = names.iter().map(|it| (format!("AWS_{it}"), "http://127.0.0.1:1".into()));
        settings.unwrap().open_with(&variables.collect::<Vec<_>>()).err()
    };
    let uri = "CONTAINER_CREDENTIALS_FULL_URI";
    let file = "CONTAINER_AUTHORIZATION_TOKEN_FILE";
    assert!(open("Default", &[uri]).unwrap().contains(file));
    assert!(open("Container", &[file]).is_some());
    assert!(open("WebIdentityTokenFile", &["WEB_IDENTITY_TOKEN_FILE"]).is_some());
    assert_eq!(open("Default", &[uri, file]), None);
    assert_eq!(open("Default", &[uri, "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"]), None);
    assert_eq!(open("InstanceProfile", &[uri]), None);
}

#[test]
fn an_external_account_of_gcs_is_refused_by_name() {
    let json = r#"{"type":"external_account","audience":"a"}"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, json).unwrap();
    for given in [format!("json={json}"), format!("path={}", file.path().display())] {
        let settings = parse("gs://b", &format!("storage.gcs.credentials.{given}")).unwrap();
        let error = settings.open_with(&[]).unwrap_err();
        assert!(error.contains("external_account is not supported"), "{error}");
    }
}

#[test]
fn endpoints_and_credentials_are_checked_without_being_quoted() {
    for (url, plugin) in [
        ("s3://b", "storage.s3.endpoint.url=http://127.0.0.1:99999"),
        ("s3://b", "storage.s3.endpoint.url=http://a:SECRET@127.0.0.1"),
        (
            "s3://b",
            "storage.aws.credentials.provider.class=software.amazon.awssdk.auth.credentials.ContainerCredentialsProvider",
        ),
        ("gs://b", "storage.gcs.credentials.json=SECRET storage.gcs.credentials.default=true"),
        ("gs://b", r#"storage.gcs.credentials.json={"disable_oauth":"SECRET"}"#),
        ("az://b", "storage.azure.account.name=a storage.azure.account.key=SECRET!"),
    ] {
        let error = parse(url, plugin).and_then(|it| it.open_with(&[])).unwrap_err();
        assert!(!error.contains("SECRET"), "{error}");
    }
    assert_eq!(
        crate::backend::virtual_host("https://s3.test:1", "b").unwrap(),
        "https://b.s3.test:1"
    );
}

#[tokio::test]
async fn an_interrupted_upload_leaves_no_folder_and_other_files_stay() {
    let dir = tempfile::tempdir().unwrap();
    let store = parse(&format!("file://{}", dir.path().display()), "").unwrap().open().unwrap();
    std::fs::create_dir_all(dir.path().join("t/0")).unwrap();
    for name in ["t/0/a#1", "t/a#saved"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }
    store.abort_uploads("t/0/a").await.unwrap();
    store.abort_uploads("t/a").await.unwrap();
    assert!(
        store.delete("t", Order::Retention).await.is_err()
            && store.delete("../t", Order::Retention).await.is_err()
    );
    assert!(!dir.path().join("t/0").exists() && dir.path().join("t/a#saved").exists());
}

#[tokio::test]
async fn deletions_take_no_folder_from_an_upload() {
    let dir = tempfile::tempdir().unwrap();
    let store = parse(&format!("file://{}", dir.path().display()), "").unwrap().open().unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for key in ["t/0/a", "t/0/b", "t/1/a"] {
        let store = Arc::clone(&store);
        tasks.spawn(async move {
            for _ in 0..10 {
                store.put(key, key.into()).await.unwrap();
                assert_eq!(store.get(key, 0..9).await.unwrap(), key);
                store.delete(key, Order::Retention).await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}
