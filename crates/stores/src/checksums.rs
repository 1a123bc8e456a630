//! Adds `Content-MD5` to uploads, so that stores refuse damaged ones. An S3 bucket with Object Lock
//! accepts no upload without it.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::header::AUTHORIZATION;
use md5::{Digest as _, Md5};
use object_store::aws::{AmazonS3, AwsAuthorizer, AwsCredential};
use object_store::azure::{AzureAuthorizer, AzureCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, CredentialProvider};

use crate::http::{Connections, failure};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The credentials of a store whose signature must cover the header, and is therefore made again.
pub enum Signer {
    /// The shared key and the account.
    Azure(AzureCredential, String),
    /// The client's credentials, which are known only after it has been built with this connector.
    S3(OnceLock<Weak<dyn CredentialProvider<Credential = AwsCredential>>>),
}

#[derive(Clone)]
pub struct Checksums {
    connections: Connections,
    signer: Option<Arc<Signer>>,
}

impl fmt::Debug for Checksums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checksums").finish_non_exhaustive()
    }
}

impl Checksums {
    pub fn new(connections: Connections, signer: Option<Signer>) -> Self {
        Self { connections, signer: signer.map(Arc::new) }
    }

    /// Signs uploads with the credentials of this client. They hold this connector, so the reference
    /// to them is weak.
    pub fn sign_for(&self, bucket: &AmazonS3) {
        if let Some(Signer::S3(credentials)) = self.signer.as_deref() {
            credentials.get_or_init(|| Arc::downgrade(bucket.credentials()));
        }
    }

    async fn add_to(&self, request: &mut HttpRequest) -> Result<(), Error> {
        // A directory bucket has no Object Lock, and only the library has the keys of its session.
        if request.headers().contains_key("x-amz-s3session-token") {
            return Ok(());
        }
        let mut hash = Md5::new();
        let mut body = request.body().clone();
        while let Some(frame) = body.frame().await {
            hash.update(frame?.into_data().unwrap_or_default());
        }
        let headers = request.headers_mut();
        headers.insert("content-md5", BASE64_STANDARD.encode(hash.finalize()).parse()?);
        // Anonymous requests, and those that ask for credentials, have no signature.
        let Some(signature) = headers.get(AUTHORIZATION).cloned() else { return Ok(()) };
        match self.signer.as_deref() {
            Some(Signer::Azure(key, account))
                if signature.as_bytes().starts_with(b"SharedKey ") =>
            {
                headers.remove(AUTHORIZATION);
                AzureAuthorizer::new(key, account).try_authorize(request)?;
            }
            Some(Signer::S3(credentials)) => {
                let credentials = credentials.get().and_then(Weak::upgrade);
                let credential = credentials.ok_or("the store is closed")?.get_credential().await?;
                sign_again(request, signature.to_str()?, &credential)?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Replaces the `signature` of a request to S3 by one for the same region and hash of the body.
fn sign_again(
    request: &mut HttpRequest,
    signature: &str,
    credential: &AwsCredential,
) -> Result<(), Error> {
    // It has `Credential=KEY/DATE/REGION/s3/aws4_request`.
    let region = signature.rsplit('/').nth(2).ok_or("the signature has no region")?;
    let hash = request.headers().get("x-amz-content-sha256").ok_or("the body has no hash")?;
    let hash = hash.to_str()?;
    let byte = |at: usize| u8::from_str_radix(hash.get(2 * at..2 * at + 2)?, 16).ok();
    // `UNSIGNED-PAYLOAD` is no digest.
    let digest: Option<Vec<u8>> = (0..32).map(byte).collect();
    let authorizer =
        AwsAuthorizer::new(credential, "s3", region).with_sign_payload(digest.is_some());
    Ok(authorizer.try_authorize(request, digest.as_deref())?)
}

impl HttpService for Checksums {
    fn call<'s: 'f, 'f>(
        &'s self,
        mut request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'f>> {
        Box::pin(async move {
            if request.method() == Method::PUT {
                self.add_to(&mut request)
                    .await
                    .map_err(|it| failure(HttpErrorKind::InvalidRequest, it))?;
            }
            self.connections.call(request).await
        })
    }
}

impl HttpConnector for Checksums {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}
