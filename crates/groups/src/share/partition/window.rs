//! The records in flight, as spans of offsets with the same state. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_types::{Offset, SortedMap};

use super::DeadLetterCause;

/// The states that can be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordState {
    Available,
    Acknowledged,
    Archiving(DeadLetterCause),
    Archived,
}

impl RecordState {
    pub fn is_final(self) -> bool {
        matches!(self, Self::Acknowledged | Self::Archived)
    }
}

/// A member's exclusive right to records.
#[derive(Clone, Debug)]
pub(super) struct Lock {
    pub member: Arc<str>,
    pub expires: Duration,
}

#[derive(Clone, Debug)]
pub(super) enum Phase {
    Settled(RecordState),
    Acquired(Lock),
    /// Acknowledged, but not stored yet. The lock returns if the write fails.
    Committing(Lock, RecordState),
}

/// Whether the share coordinator knows the last change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Saving {
    Saved,
    Unsaved,
    InFlight,
}

/// Consecutive records with the same state.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub last: Offset,
    /// The first and last of the records that were first acquired together with these. They are
    /// delivered again together, as far as they are available.
    pub batch: (Offset, Offset),
    pub delivery_count: i16,
    pub phase: Phase,
    pub saving: Saving,
}

impl Span {
    /// A batch of its own.
    pub fn new(first: Offset, last: Offset, phase: Phase, delivery_count: i16) -> Self {
        Self { last, batch: (first, last), delivery_count, phase, saving: Saving::Saved }
    }

    pub fn is_available(&self) -> bool {
        matches!(self.phase, Phase::Settled(RecordState::Available))
    }

    pub fn is_final(&self) -> bool {
        matches!(self.phase, Phase::Settled(state) if state.is_final())
    }

    pub fn expiry(&self) -> Option<Duration> {
        match &self.phase {
            Phase::Acquired(lock) => Some(lock.expires),
            _ => None,
        }
    }
}

/// Number of offsets from `first` to `last`, inclusive.
pub(super) fn count(first: Offset, last: Offset) -> i64 {
    (last - first).saturating_add(1)
}

/// Spans that cover all offsets from the start offset to before the end offset.
#[derive(Clone, Debug)]
pub(super) struct Window {
    end: Offset,
    /// By their first offsets.
    spans: SortedMap<Offset, Span>,
    /// No span before it is available.
    search_from: Offset,
}

impl Window {
    pub fn new(start: Offset) -> Self {
        Self { end: start, spans: SortedMap::new(), search_from: start }
    }

    pub fn start(&self) -> Offset {
        self.spans.first_key_value().map_or(self.end, |(first, _)| *first)
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn iter(&self) -> impl Iterator<Item = (Offset, &Span)> {
        self.spans.iter().map(|(first, span)| (*first, span))
    }

    /// For changes that can make records available. Call [`Self::advance`] afterwards.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = (Offset, &mut Span)> {
        self.search_from = self.start();
        self.spans.iter_mut().map(|(first, span)| (*first, span))
    }

    /// The whole spans that have records from `first` to `last`.
    pub fn overlapping(
        &self,
        first: Offset,
        last: Offset,
    ) -> impl Iterator<Item = (Offset, &Span)> {
        let holding = self.spans.range(..=first).next_back().filter(|(_, span)| span.last >= first);
        let spans = self.spans.range(holding.map_or(first, |(first, _)| *first)..);
        spans.map(|(first, span)| (*first, span)).take_while(move |(first, _)| *first <= last)
    }

    /// Exactly the records from `first` to `last`, for changes that make none available.
    pub fn range_mut(
        &mut self,
        first: Offset,
        last: Offset,
    ) -> impl Iterator<Item = (Offset, &mut Span)> {
        self.split_at(first);
        self.split_at(last + 1);
        let spans = self.spans.range_mut(first..).map(|(first, span)| (*first, span));
        spans.take_while(move |(first, _)| *first <= last)
    }

    /// Sets records that begin at the end offset, or lie in one span.
    pub fn put(&mut self, first: Offset, span: Span) {
        if first < self.end {
            self.split_at(first);
            self.split_at(span.last + 1);
        }
        if span.is_available() {
            self.search_from = self.search_from.min(first);
        }
        self.end = self.end.max(span.last + 1);
        self.spans.insert(first, span);
    }

    /// The available spans that begin at `from` or later.
    pub fn available(&self, from: Offset) -> impl Iterator<Item = (Offset, &Span)> {
        let spans = self.spans.range(from.max(self.search_from)..);
        spans.filter(|(_, span)| span.is_available()).map(|(first, span)| (*first, span))
    }

    pub fn first_available(&mut self) -> Option<Offset> {
        let first = self.available(self.search_from).next().map(|(first, _)| first);
        self.search_from = first.unwrap_or(self.end);
        first
    }

    /// Moves the start offset past the records that are done with.
    pub fn advance(&mut self) {
        while self.spans.first_key_value().is_some_and(|(_, span)| span.is_final()) {
            self.spans.pop_first();
        }
    }

    /// Forgets the records before `start`, whatever their state.
    pub fn truncate_before(&mut self, start: Offset) {
        self.split_at(start);
        self.spans = self.spans.split_off(&start);
        self.end = self.end.max(start);
        self.advance();
    }

    /// Lets a span begin at `offset`, if that is in flight.
    fn split_at(&mut self, offset: Offset) {
        if let Some((_, span)) = self.spans.range_mut(..offset).next_back()
            && span.last >= offset
        {
            let rest = span.clone();
            span.last = offset + -1;
            self.spans.insert(offset, rest);
        }
    }
}
