//! How a job that works without the log's lock knows that its result still applies.
//!
//! | step | lock | what happens |
//! |---|---|---|
//! | begin | held | the job gets a [`Ticket`] for the segments that it will read |
//! | run | free | it reads them, perhaps by names that other files have taken meanwhile |
//! | finish | held | its result or error counts only if [`Log::honours`] the ticket |
//!
//! Names and sizes prove nothing: compaction can replace a segment by another one with both.

use std::sync::Arc;

use ottla_types::Offset;

use super::Log;
use super::files::Folder;
use super::segment::Segment;

/// The state of a log on which a job relies. Appends and rolls do not change it.
#[derive(Clone, Debug)]
pub struct Ticket {
    folder: Arc<Folder>,
    rewinds: u64,
    /// Base offsets and generations.
    segments: Vec<(Offset, u64)>,
}

impl Ticket {
    /// The same ticket for other segments, which are views from the time when it was taken.
    pub(super) fn for_segments(&self, segments: &[Segment]) -> Self {
        Self { segments: generations(segments), ..self.clone() }
    }

    /// False if the log was moved, or deleted and created again.
    pub fn is_of(&self, log: &Log) -> bool {
        Arc::ptr_eq(&self.folder, &log.folder)
    }
}

fn generations<'s>(segments: impl IntoIterator<Item = &'s Segment>) -> Vec<(Offset, u64)> {
    segments.into_iter().map(|segment| (segment.base(), segment.generation())).collect()
}

impl Log {
    /// A ticket for a job that reads these segments.
    pub fn ticket<'s>(&self, segments: impl IntoIterator<Item = &'s Segment>) -> Ticket {
        let folder = Arc::clone(&self.folder);
        Ticket { folder, rewinds: self.rewinds, segments: generations(segments) }
    }

    /// True if the log is in use, was neither truncated nor repaired, and has the ticket's segments.
    pub fn honours(&self, ticket: &Ticket) -> bool {
        let is_there = |(base, generation): &(Offset, u64)| {
            self.segment(*base).is_some_and(|segment| segment.generation() == *generation)
        };
        ticket.is_of(self)
            && self.check_online().is_ok()
            && self.rewinds == ticket.rewinds
            && ticket.segments.iter().all(is_there)
    }
}
