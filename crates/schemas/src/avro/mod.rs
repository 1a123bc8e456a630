//! The methods that a format has. `[P]`

use crate::{Budget, Reference, Result, bail};

#[derive(Debug)]
pub enum Schema {}

impl Schema {
    pub fn parse(_text: &str, _references: &[Reference<'_>]) -> Result<Self> {
        bail!("this format is not supported")
    }
    pub fn validate(&self) -> Result<()> {
        match *self {}
    }
    pub fn text(&self) -> String {
        match *self {}
    }
    pub fn normalized(&self) -> String {
        match *self {}
    }
    pub fn incompatibilities(&self, _writer: &Self, _budget: &mut Budget) -> Result<Vec<String>> {
        match *self {}
    }
    pub fn encode(&self, _json: &str) -> Result<Vec<u8>> {
        match *self {}
    }
    pub fn formatted(&self, _format: &str) -> String {
        match *self {}
    }
    pub fn decode(&self, _payload: &[u8]) -> Result<String> {
        match *self {}
    }
}
