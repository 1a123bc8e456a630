//! Servers that hang, lie, or repeat secrets.

use std::sync::Arc;

use ottla_system::sys::object_store::ObjectStore;
use ottla_system::sys::removal::Order;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::contract::file_of;
use super::parse;

/// A URL and the plugin's keys, in which `@` stands for the server.
type Client<'a> = (&'a str, &'a str);
const S3: Client<'_> = (
    "s3://b",
    "storage.s3.endpoint.url=@ storage.aws.access.key.id=SECRETID storage.aws.secret.access.key=SECRET",
);
const GCS: Client<'_> =
    ("gs://b", "storage.gcs.endpoint.url=@/ storage.gcs.credentials.default=false");
const AZURE: Client<'_> =
    ("az://b", "storage.azure.endpoint.url=@ storage.azure.sas.token=?sv=1&sig=SECRET%2F");
const BEGUN: (&str, &str) = ("200 OK", "<Result><UploadId>7</UploadId></Result>");
const OK: (&str, &str) = ("200 OK", "");
const HANG: (&str, &str) = ("", "");

struct Served {
    store: Arc<dyn ObjectStore>,
    /// The head of each request, and an empty text at the end of each connection.
    requests: UnboundedReceiver<String>,
}

/// The server takes one connection at a time, and repeats its last status and body.
async fn listen(responses: &[(&str, &str)]) -> (String, UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let encode = |&(status, body): &(&str, &str)| match status {
        "" => String::new(),
        _ => {
            format!("HTTP/1.1 {status}\r\netag: e\r\ncontent-length: {}\r\n\r\n{body}", body.len())
        }
    };
    let responses: Vec<_> = responses.iter().map(encode).collect();
    let (seen, requests) = unbounded_channel();
    tokio::spawn(async move {
        let mut responses = responses.iter().chain(responses.last().into_iter().cycle());
        loop {
            let mut socket = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while socket.read_line(&mut head).await.is_ok_and(|len| len > 0) {
                if head.ends_with("\r\n\r\n") {
                    let len = head
                        .lines()
                        .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
                    drop(socket.read_exact(&mut vec![0; len.unwrap_or(0)]).await);
                    drop(seen.send(std::mem::take(&mut head)));
                    drop(socket.write_all(responses.next().unwrap().as_bytes()).await);
                }
            }
            drop(seen.send(String::new()));
        }
    });
    (endpoint, requests)
}

async fn serve(client: Client<'_>, responses: &[(&str, &str)]) -> Served {
    let (endpoint, requests) = listen(responses).await;
    let settings = parse(client.0, &client.1.replace('@', &endpoint)).unwrap();
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "AMBIENT"),
        ("AWS_SECRET_ACCESS_KEY", "AMBIENT"),
        ("AWS_SESSION_TOKEN", "AMBIENT"),
        ("GOOGLE_BEARER_TOKEN", "AMBIENT"),
        ("AZURE_STORAGE_TOKEN", "AMBIENT"),
    ];
    let store = settings.open_with(&variables.map(|(name, it)| (name.into(), it.into()))).unwrap();
    Served { store, requests }
}

#[tokio::test]
async fn an_error_has_its_code_and_nothing_else_of_the_response() {
    let body = format!("<Code>ECHO</Code><Code>AccessDenied</Code>{}", "ECHO\n".repeat(9000));
    for (url, plugin) in [S3, GCS, AZURE] {
        let plugin = format!("{plugin} key.prefix=SECRET+/ key.prefix.mask=true");
        let store = serve((url, &plugin), &[("403 Forbidden", &body)]).await.store;
        for result in [
            store.get("a", 0..1).await.map(drop),
            store.put("a", "a".into()).await,
            store.delete("a", Order::Retention).await,
        ] {
            let error = format!("{result:?} {store:?}");
            assert!(error.contains("AccessDenied"), "{error}");
            assert!(!error.contains("ECHO") && !error.contains("SECRET"), "{error}");
        }
        store.abort_uploads("a").await.unwrap();
    }
}

#[tokio::test]
async fn a_store_need_not_list_uploads() {
    for (status, is_lasting) in [
        ("400 Bad Request", true),
        ("501 Not Implemented", true),
        ("429 Too Many Requests", false),
        ("503 Service Unavailable", false),
    ] {
        let store = serve(S3, &[(status, "")]).await.store;
        assert_eq!(store.abort_uploads("a").await.is_ok(), is_lasting, "{status}");
    }
}

#[tokio::test]
async fn an_upload_can_fail_after_its_last_status() {
    let failed = ("200 OK", "<Error><Code>InvalidPart</Code><Message>ECHO</Message></Error>");
    let store = serve(S3, &[BEGUN, OK, OK, failed]).await.store;
    let error =
        store.put_file("a", file_of(&vec![0; 6 << 20]), 6 << 20).await.unwrap_err().to_string();
    assert!(error.contains("InvalidPart") && !error.contains("ECHO"), "{error}");
}

#[tokio::test]
async fn only_a_missing_object_counts_as_deleted() {
    for (client, code, is_deleted) in [
        (S3, "NoSuchKey", true),
        (S3, "NoSuchBucket", false),
        (S3, "", false),
        (GCS, "NoSuchKey", true),
        (GCS, "NoSuchBucket", false),
        (AZURE, "BlobNotFound", true),
        (AZURE, "ContainerNotFound", false),
    ] {
        let served = serve(client, &[("404 Not Found", &format!("<Code>{code}</Code>"))]).await;
        assert_eq!(served.store.delete("a", Order::Retention).await.is_ok(), is_deleted, "{code}");
    }
}

#[tokio::test]
async fn only_the_requested_range_is_returned() {
    for (status, range, body, is_right) in [
        (206, "1-2/9", "ab", true),
        (206, "1-1/2", "a", true),
        (206, "1-2/9", "a", false),
        (206, "1-2/9", "abc", false),
        (206, "0-1/9", "ab", false),
        (200, "1-2/9", "ab", false),
    ] {
        let status = format!("{status} OK\r\ncontent-range: bytes {range}");
        let result = serve(S3, &[(&status, body)]).await.store.get("a", 1..3).await;
        assert_eq!(result.ok(), is_right.then(|| body.into()), "{status} {body}");
    }
}

#[tokio::test]
async fn a_call_to_a_server_that_hangs_ends() {
    for key in ["timeout", "attempt.timeout"] {
        let plugin = format!("{} storage.s3.api.call.{key}=20", S3.1);
        let error = serve((S3.0, &plugin), &[HANG]).await.store.get("a", 0..1).await.unwrap_err();
        assert!(error.to_string().contains("timed out"), "{error}");
    }
}

#[tokio::test]
async fn a_cancelled_upload_is_aborted_and_frees_its_memory() {
    let file = file_of(&vec![0; 6 << 20]);
    let script = [BEGUN, HANG, ("200 OK\r\nconnection: close", "")].repeat(5);
    let Served { store, mut requests } = serve(S3, &script).await;
    let mut wait_for = async |start| while !requests.recv().await.unwrap().starts_with(start) {};
    for _ in 0..5 {
        tokio::select! {
            result = store.put_file("a", Arc::clone(&file), 6 << 20) => panic!("{result:?}"),
            () = wait_for("PUT /b/a?partNumber=1") => {}
        }
        wait_for("DELETE /b/a?uploadId=7").await;
    }
}

#[tokio::test]
async fn uploads_have_checksums_the_configured_identity_and_one_connection() {
    let md5 = "content-md5: kAFQmDzST7DWlj99KOF/cg==";
    for (client, checksum) in [(S3, "x-amz-content-sha256: ba7816bf"), (GCS, md5), (AZURE, md5)] {
        let Served { store, mut requests } = serve(client, &[OK]).await;
        for _ in 0..2 {
            store.put("a", "abc".into()).await.unwrap();
            let head = requests.recv().await.unwrap();
            assert!(
                head.starts_with("PUT /b/a")
                    && head.contains(checksum)
                    && !head.contains("AMBIENT"),
                "{head}"
            );
        }
        drop(store);
        assert_eq!(requests.recv().await.unwrap(), "");
    }
}

/// A bucket with Object Lock needs the header, and S3 refuses it unless the signature covers it.
#[tokio::test]
async fn each_upload_to_s3_has_a_signed_md5_of_its_body() {
    let plugin = format!("{} storage.s3.region=eu-north-1", S3.1);
    let done = ("200 OK", "<Result><ETag>e</ETag></Result>");
    let Served { store, mut requests } = serve((S3.0, &plugin), &[OK, BEGUN, done]).await;
    store.put("a", "abc".into()).await.unwrap();
    store.put_file("a", file_of(&vec![0; 6 << 20]), 6 << 20).await.unwrap();
    let mut checksums = Vec::new();
    while let Ok(head) = requests.try_recv() {
        if head.starts_with("PUT") {
            assert!(
                head.contains("/eu-north-1/s3/aws4_request, SignedHeaders=content-md5;"),
                "{head}"
            );
            assert!(!head.contains("PAYLOAD"), "{head}");
            let checksum = head.lines().find_map(|it| it.strip_prefix("content-md5: "));
            checksums.push(checksum.unwrap().to_owned());
        }
    }
    // Those of "abc", and of 5 MiB and 1 MiB of zeros.
    let expected =
        ["kAFQmDzST7DWlj99KOF/cg==", "XzY+DlipXwbL6bvGYsXftg==", "ttgbNgpWctgMJ0MPORU+LA=="];
    assert_eq!(checksums, expected);
}

#[tokio::test]
async fn variables_complement_a_url() {
    let mut served = serve(("s3://b/p", "storage.s3.path.style.access.enabled=false"), &[OK]).await;
    served.store.delete("a", Order::Retention).await.unwrap();
    let head = served.requests.recv().await.unwrap();
    assert!(head.starts_with("DELETE /b/p/a ") && head.contains("Credential=AMBIENT"), "{head}");
}

#[tokio::test]
async fn all_uploads_of_the_key_are_aborted_and_no_others() {
    let list = [("a", 1), ("a", 2), ("ab", 3)]
        .map(|(key, id)| format!("<Upload><Key>{key}</Key><UploadId>{id}</UploadId></Upload>"));
    let gone = ("404 Not Found", "<Code>NoSuchUpload</Code>");
    for client in [S3, GCS] {
        let mut served = serve(client, &[("200 OK", &list.concat()), gone, OK]).await;
        served.store.abort_uploads("a").await.unwrap();
        let heads = std::iter::from_fn(|| served.requests.try_recv().ok());
        let ids = heads.filter_map(|it| it.strip_prefix("DELETE /b/a?uploadId=")?.chars().next());
        assert_eq!(ids.collect::<String>(), "12");
    }
}

#[tokio::test]
async fn the_credentials_of_a_container_work_with_an_empty_token_file() {
    let role = r#"{"AccessKeyId":"ROLE","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
    let (agent, _) = listen(&[("200 OK", role)]).await;
    let (endpoint, mut requests) = listen(&[OK]).await;
    let token = tempfile::NamedTempFile::new().unwrap();
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        // Even if this test fails, no request leaves the computer.
        ("AWS_METADATA_ENDPOINT", &*endpoint),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{agent}/role")),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token.path().to_str().unwrap()),
    ];
    let variables = variables.map(|(name, it)| (name.into(), it.into()));
    let store = parse("s3://b", "").unwrap().open_with(&variables).unwrap();
    store.delete("a", Order::Retention).await.unwrap();
    let head = requests.recv().await.unwrap();
    assert!(head.contains("Credential=ROLE/") && head.contains("/us-east-1/"), "{head}");
}
