//! Adds `Content-MD5` to uploads, so that GCS and Azure refuse damaged ones. S3 has signed payloads.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::BodyExt as _;
use hyper::Method;
use hyper::header::AUTHORIZATION;
use md5::{Digest as _, Md5};
use object_store::ClientOptions;
use object_store::azure::{AzureAuthorizer, AzureCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use crate::http::{Connections, failure};

#[derive(Clone)]
pub struct Checksums {
    connections: Connections,
    /// Azure's shared key and account. Their signature covers the header, so it is made again.
    signer: Option<Arc<(AzureCredential, String)>>,
}

impl fmt::Debug for Checksums {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checksums").finish_non_exhaustive()
    }
}

impl Checksums {
    pub fn new(connections: Connections, signer: Option<(AzureCredential, String)>) -> Self {
        Self { connections, signer: signer.map(Arc::new) }
    }

    async fn add_to(&self, request: &mut HttpRequest) -> Result<(), Box<dyn std::error::Error>> {
        let mut hash = Md5::new();
        let mut body = request.body().clone();
        while let Some(frame) = body.frame().await {
            hash.update(frame?.into_data().unwrap_or_default());
        }
        let headers = request.headers_mut();
        headers.insert("content-md5", BASE64_STANDARD.encode(hash.finalize()).parse()?);
        if let Some((key, account)) = self.signer.as_deref()
            && headers.get(AUTHORIZATION).is_some_and(|it| it.as_bytes().starts_with(b"SharedKey "))
        {
            headers.remove(AUTHORIZATION);
            AzureAuthorizer::new(key, account).try_authorize(request)?;
        }
        Ok(())
    }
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
