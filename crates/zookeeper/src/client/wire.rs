//! ZooKeeper's encoding: big-endian numbers, and bytes with their length in front. `[P]`

use bytes::{Buf as _, Bytes};

use super::Error;

pub const CREATE: i32 = 1;
pub const DELETE: i32 = 2;
pub const GET_DATA: i32 = 4;
pub const SET_DATA: i32 = 5;
pub const GET_CHILDREN: i32 = 8;
pub const SYNC: i32 = 9;
pub const SASL: i32 = 102;
pub const CLOSE_SESSION: i32 = -11;

pub const NO_NODE: i32 = -101;
pub const NO_AUTH: i32 = -102;
pub const BAD_VERSION: i32 = -103;
pub const NODE_EXISTS: i32 = -110;

#[derive(Default)]
pub struct Writer(pub Vec<u8>);

impl Writer {
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn int(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn long(self, value: i64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn buffer(self, bytes: &[u8]) -> Self {
        self.int(i32::try_from(bytes.len()).unwrap_or(i32::MAX)).raw(bytes)
    }

    pub fn into_frame(self) -> Bytes {
        Self::default().buffer(&self.0).0.into()
    }
}

pub struct Reader(pub Bytes);

impl Reader {
    pub fn raw(&mut self, len: usize) -> Result<Bytes, Error> {
        if len > self.0.len() {
            return Err(Error::Malformed);
        }
        Ok(self.0.split_to(len))
    }

    pub fn int(&mut self) -> Result<i32, Error> {
        Ok(self.raw(4)?.get_i32())
    }

    pub fn long(&mut self) -> Result<i64, Error> {
        Ok(self.raw(8)?.get_i64())
    }

    /// Null is empty.
    pub fn buffer(&mut self) -> Result<Vec<u8>, Error> {
        let len = usize::try_from(self.int()?).unwrap_or(0);
        Ok(self.raw(len)?.to_vec())
    }

    pub fn text(&mut self) -> Result<String, Error> {
        String::from_utf8(self.buffer()?).map_err(|_| Error::Malformed)
    }
}
