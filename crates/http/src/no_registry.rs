//! Takes the place of `registry/` in a build without the feature `schema-registry`.

use std::io;
use std::sync::Arc;

use ottla_network::Listener;

use super::Started;

#[derive(Debug)]
pub enum BuiltIn {}

impl BuiltIn {
    pub fn start(_: &Arc<Started>, _: Listener, _: String, _: usize) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    pub fn url(&self) -> &str {
        match *self {}
    }

    pub async fn stop(self) {}
}
