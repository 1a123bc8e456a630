//! Replicated state machines: decide, append, replay, answer.
//!
//! A [`Machine`] decides about a command and returns records and answers. The [`Runtime`] appends
//! the records to a [`Journal`] and replays them into the machine at once. When the records that
//! they depend on are committed, it sends the answers and starts the effects. A restart or a change
//! of leader replays the same records, which leads to the same state. Cluster metadata, groups and
//! transactions are such machines.

mod command;
mod journal;
mod machine;
mod runtime;

pub use self::command::{TypedCommand, commands};
pub use self::journal::{Appended, Journal, RECORDS_PER_BATCH, Refusal};
pub use self::machine::{Decision, DecisionOf, Machine, Notice, Now, Ticket};
pub use self::runtime::{Handle, NoAnswer, Observer, RunError, Runtime};
