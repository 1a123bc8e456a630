//! Streams groups in their shard. They are loaded and can be deleted, but serve no requests yet. `[P]`

use std::sync::Arc;
use std::time::Duration;

use ottla_groups::{CommittedPartition, Committer, Context, Entry, ModernGroup, Outcome};

use super::{GroupMachine, Out};
use crate::protocol::ErrorCode;
use crate::replicated::{Now, Ticket};

#[derive(Clone, Debug)]
pub enum Command {}

#[derive(Clone, Debug, PartialEq)]
pub enum Answer {}

impl Command {
    pub fn group(&self) -> &Arc<str> {
        match *self {}
    }
}

impl GroupMachine {
    pub(super) fn streams_command(&mut self, _: Now, _: Ticket, command: Command) -> Out {
        match command {}
    }
}

#[derive(Debug)]
pub struct StreamsGroup;

impl StreamsGroup {
    pub fn new(_: Arc<str>) -> Self {
        Self
    }
}

impl ModernGroup for StreamsGroup {
    fn replay(&mut self, _: &Entry) {}
    fn activate(&mut self, _: &Context<'_>) {}
    fn deadline(&self) -> Option<Duration> {
        None
    }
    fn expire(&mut self, _: &Context<'_>, _: &mut Outcome) {}
    fn state_name(&self) -> &'static str {
        "Empty"
    }
    fn is_empty(&self) -> bool {
        true
    }
    fn validate_commit(
        &self,
        _: &Committer<'_>,
        _: &mut dyn Iterator<Item = CommittedPartition<'_>>,
    ) -> Result<(), ErrorCode> {
        Err(ErrorCode::GroupIdNotFound)
    }
    fn validate_fetch(&self, _: Option<&str>, _: i32) -> Result<(), ErrorCode> {
        Ok(())
    }
    fn is_subscribed_to(&self, _: &str) -> bool {
        false
    }
}
