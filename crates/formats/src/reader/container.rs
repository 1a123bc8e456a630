//! Avro's object container files. `[P]`
//!
//! A header has the schema, the codec and a marker of 16 bytes. Each block has its number of records,
//! its length, the compressed records, and the marker again.
//!
//! Records are read as plain JSON. So a decimal or a time keeps its value if the schema that it is then
//! encoded with has another scale or unit.

use std::io::Read;

use ottla_schemas::{Format, Schema};

use super::{Counts, Item, Place, ReadError, Take, Unit};

pub const MAGIC: &[u8] = b"Obj\x01";
const MARKER_BYTES: usize = 16;
/// Of a block, compressed or not, unless items may be longer. Libraries write about 64 kB.
const MAX_BLOCK_BYTES: usize = 16 << 20;
/// The schema in it becomes a tree.
pub const MAX_HEADER_BYTES: usize = 1 << 20;
const TRUNCATED: &str = "the Avro file ends too early";

pub struct Container {
    pub counts: Counts,
    max_block_bytes: usize,
    header: Option<Header>,
    /// Of the header, and then of the next block.
    start: Vec<u8>,
}

struct Header {
    /// They end with the marker.
    bytes: Vec<u8>,
    schema: Schema,
    codec: String,
}

/// Why a header or a block cannot be read.
enum Obstacle {
    Incomplete,
    Invalid(String),
}

fn damaged(cause: impl std::fmt::Display) -> Obstacle {
    Obstacle::Invalid(format!("the Avro file is damaged: {cause}"))
}

fn too_large(max_bytes: usize) -> Obstacle {
    Obstacle::Invalid(format!("a part of the Avro file has more than {max_bytes} bytes"))
}

/// The text of the schema, if this is the start of a container.
pub fn container_schema(mut bytes: &[u8]) -> Option<Result<String, String>> {
    bytes.starts_with(MAGIC).then(|| match metadata(&mut bytes) {
        Ok((schema, _)) => Ok(schema),
        Err(Obstacle::Incomplete) => Err(TRUNCATED.into()),
        Err(Obstacle::Invalid(reason)) => Err(reason),
    })
}

impl Container {
    pub fn new(counts: Counts, max_len: usize) -> Self {
        Self {
            counts,
            max_block_bytes: MAX_BLOCK_BYTES.max(max_len),
            header: None,
            start: Vec::new(),
        }
    }

    pub fn push<E: From<ReadError>>(&mut self, piece: &[u8], take: Take<'_, E>) -> Result<(), E> {
        self.start.extend_from_slice(piece);
        let mut done = 0;
        let obstacle = loop {
            let mut rest = &self.start[done..];
            match &self.header {
                None => match Header::read(&mut rest) {
                    Ok(header) => self.header = Some(header),
                    Err(obstacle) => break obstacle,
                },
                Some(header) => match header.block(&mut rest, self.max_block_bytes) {
                    Ok((count, block)) => header.records(count, &block, &mut self.counts, take)?,
                    Err(obstacle) => break obstacle,
                },
            }
            done = self.start.len() - rest.len();
        };
        self.start.drain(..done);
        match obstacle {
            Obstacle::Incomplete => Ok(()),
            Obstacle::Invalid(reason) => Err(next_place(self.counts).error(reason).into()),
        }
    }

    pub fn finish(self) -> Result<(), ReadError> {
        if self.start.is_empty() { Ok(()) } else { Err(next_place(self.counts).error(TRUNCATED)) }
    }

    pub fn unread(self) -> Vec<u8> {
        [self.header.map_or_default(|header| header.bytes), self.start].concat()
    }
}

fn next_place(counts: Counts) -> Place {
    Place { unit: Unit::AvroRecord, number: counts.items + 1, line: 1 }
}

impl Header {
    fn read(rest: &mut &[u8]) -> Result<Self, Obstacle> {
        let all = *rest;
        let (schema, codec) = metadata(rest)?;
        bytes(rest, MARKER_BYTES)?;
        let schema = Schema::parse(Format::Avro, &schema, &[]).map_err(damaged)?;
        Ok(Self { bytes: all[..all.len() - rest.len()].to_vec(), schema, codec })
    }

    /// The number of records in the next block, and their bytes.
    fn block(&self, rest: &mut &[u8], max_bytes: usize) -> Result<(usize, Vec<u8>), Obstacle> {
        // Records without fields take no bytes, so their number needs a limit of its own.
        let count = usize::try_from(long(rest)?).ok().filter(|count| *count <= max_bytes);
        let count = count.ok_or_else(|| damaged("a block has an invalid number of records"))?;
        let data = with_length(rest, max_bytes)?;
        if !self.bytes.ends_with(bytes(rest, MARKER_BYTES)?) {
            return Err(damaged("a block does not end with the file's marker"));
        }
        let block = match &*self.codec {
            "null" => data.to_vec(),
            "deflate" => read_all(&mut flate2::bufread::DeflateDecoder::new(data), max_bytes)?,
            "zstandard" => {
                read_all(&mut zstd::Decoder::with_buffer(data).map_err(damaged)?, max_bytes)?
            }
            "snappy" => snappy(data, max_bytes)?,
            other => {
                return Err(Obstacle::Invalid(format!(
                    "the Avro file has the codec {other:.20}; supported are null, deflate, snappy \
                     and zstandard"
                )));
            }
        };
        Ok((count, block))
    }

    fn records<E: From<ReadError>>(
        &self,
        count: usize,
        mut block: &[u8],
        counts: &mut Counts,
        take: Take<'_, E>,
    ) -> Result<(), E> {
        for _ in 0..count {
            let place = next_place(*counts);
            let json = self.schema.decode_next(&mut block).map_err(|error| {
                place.error(format!("it cannot be read with the file's schema: {error}"))
            })?;
            counts.items += 1;
            take(Item {
                place,
                text: Ok(json.as_bytes()),
                schema: (place.number == 1).then_some(&self.schema),
            })?;
        }
        match block {
            [] => Ok(()),
            _ => Err(next_place(*counts).error("a block has more than its records").into()),
        }
    }
}

/// The schema and the codec, from a map in Avro's own encoding.
fn metadata(rest: &mut &[u8]) -> Result<(String, String), Obstacle> {
    let len = rest.len();
    bytes(rest, MAGIC.len())?;
    let mut schema = None;
    let mut codec = "null".to_owned();
    while let count @ (..=-1 | 1..) = long(rest)? {
        // A negative count is followed by a size, for readers that skip the entries.
        if count < 0 {
            long(rest)?;
        }
        for _ in 0..count.unsigned_abs() {
            let name = with_length(rest, MAX_HEADER_BYTES)?;
            let value = String::from_utf8_lossy(with_length(rest, MAX_HEADER_BYTES)?);
            match name {
                _ if len - rest.len() > MAX_HEADER_BYTES => {
                    return Err(too_large(MAX_HEADER_BYTES));
                }
                b"avro.schema" => schema = Some(value.into_owned()),
                b"avro.codec" => codec = value.into_owned(),
                _ => {}
            }
        }
    }
    Ok((schema.ok_or_else(|| damaged("it has no schema"))?, codec))
}

fn read_all(decoder: &mut dyn Read, max_bytes: usize) -> Result<Vec<u8>, Obstacle> {
    let mut block = Vec::new();
    decoder.take((max_bytes as u64).saturating_add(1)).read_to_end(&mut block).map_err(damaged)?;
    if block.len() > max_bytes { Err(too_large(max_bytes)) } else { Ok(block) }
}

/// Without framing, and followed by the CRC-32 of the result.
fn snappy(data: &[u8], max_bytes: usize) -> Result<Vec<u8>, Obstacle> {
    let wrong_checksum = || damaged("a block has a wrong checksum");
    let (data, checksum) = data.split_last_chunk().ok_or_else(wrong_checksum)?;
    if snap::raw::decompress_len(data).map_err(damaged)? > max_bytes {
        return Err(too_large(max_bytes));
    }
    let block = snap::raw::Decoder::new().decompress_vec(data).map_err(damaged)?;
    let mut crc = flate2::Crc::new();
    crc.update(&block);
    if crc.sum() == u32::from_be_bytes(*checksum) { Ok(block) } else { Err(wrong_checksum()) }
}

fn bytes<'b>(rest: &mut &'b [u8], len: usize) -> Result<&'b [u8], Obstacle> {
    rest.split_off(..len).ok_or(Obstacle::Incomplete)
}

fn with_length<'b>(rest: &mut &'b [u8], max_bytes: usize) -> Result<&'b [u8], Obstacle> {
    match usize::try_from(long(rest)?) {
        Ok(len) if len <= max_bytes => bytes(rest, len),
        Ok(_) => Err(too_large(max_bytes)),
        Err(_) => Err(damaged("a length is negative")),
    }
}

fn long(rest: &mut &[u8]) -> Result<i64, Obstacle> {
    ottla_schemas::avro_long(rest).map_err(damaged)?.ok_or(Obstacle::Incomplete)
}
