//! The rules of consumer, share and streams groups. `[P]`
//!
//! A *group* is a set of clients, its *members*, that divide the partitions of some topics among
//! them. One broker, the group's *coordinator*, decides who gets what. It never calls a member: each
//! sends *heartbeats*, and learns its share from the responses.
//!
//! # Three epochs
//!
//! - The *group epoch* rises when an input of the assignment changes, such as the members, their
//!   subscriptions, or the number of partitions.
//! - The *target assignment* says what each member shall have. Its epoch is the group epoch for which
//!   an *assignor* has computed it. When it is behind, a heartbeat has it computed again. Changes
//!   within the assignment interval share one run, and a large one is a [`Job`] for another thread.
//! - The *member epoch* says how far one member has followed. Moving a member towards its target is
//!   called *reconciliation*. Each member does so at its own pace, while the others keep working.
//!
//! # Reconciliation
//!
//! In a consumer group, no partition may have two owners. So a member first *revokes* what it has
//! lost, and reports that. Then it enters the epoch of the target, and gets each new partition once
//! no other member has it. Here B joins while A has the partitions 0 and 1:
//!
//! ```text
//!   A                           coordinator                      B
//!   │                                │◀──────── epoch 0 ─────────│  B joins: group epoch 3,
//!   │                                │─── epoch 3, take {} ─────▶│  target A {0}, B {1}
//!   │─────────── epoch 2 ───────────▶│                           │
//!   │◀────── epoch 2, keep {0} ──────│                           │  A must revoke 1
//!   │─────── epoch 2, have {0} ─────▶│                           │
//!   │◀────────── epoch 3 ────────────│                           │  1 is free
//!   │                                │◀──────── epoch 3 ─────────│
//!   │                                │─── epoch 3, take {1} ────▶│  the group is stable
//! ```
//!
//! # Fencing
//!
//! A member is removed if it sends no heartbeat within the session timeout, or does not revoke within
//! its rebalance timeout. It may still be running, so the group refuses its commits of offsets, and
//! its heartbeats until it joins again with epoch 0. A heartbeat with a wrong epoch is refused, too.
//! Since a response can be lost, the previous epoch counts as well; where members revoke, only
//! with a report that lists nothing beyond the member's present assignment.
//!
//! A member leaves with epoch -1. A *static* member has an instance id that outlives its process. It
//! can leave with -2 instead, and the next member that joins with this instance id before the
//! session ends takes over its assignment.
//!
//! # The three kinds
//!
//! | | [`consumer`] | [`share`] | [`streams`] |
//! |---|---|---|---|
//! | assigns | partitions | partitions | *tasks*: a part of a program on one partition of each of its inputs |
//! | owners of each | one | one or more | one active, and standbys that copy its state |
//! | members revoke first | yes | no | yes |
//! | static members | yes | no | yes |
//! | progress is stored as | committed offsets | the state of single records | committed offsets |
//!
//! In Kafka's older, *classic* groups a member assigns. They are not in this crate, but a consumer
//! group can serve their clients, and either can turn into the other.
//!
//! # The code
//!
//! A decision, such as one about a heartbeat, reads a [`Context`] and puts records into an
//! [`Outcome`]. The caller appends them to a log and hands them to [`ModernGroup::replay`]. Only that
//! changes epochs, members and assignments, so a new coordinator gets them from the same log.
//!
//! Each kind owns a `Members` (`members.rs`, `member.rs`) and a `TargetAssignment` (`target.rs`), and
//! adds its records, its assignor and its reconciliation. Read `consumer/` first.

pub mod assignor;
pub mod consumer;
mod context;
mod counts;
mod group;
mod member;
mod members;
mod migration;
pub mod pattern;
mod quoted;
mod records;
mod settings;
pub mod share;
pub mod streams;
mod target;
mod timers;
mod topics;

pub use self::context::{ChangeCause, Client, Context, Job, JobResult, MemberChange, Outcome};
pub use self::group::{
    CommittedPartition, Committer, Expiry, Keeps, Kind, MemberIdentity, ModernGroup, SilentMember,
};
pub use self::migration::{ClassicMember, ClassicState, Downgrade};
pub use self::quoted::Quoted;
pub use self::records::{Entry, Key, Part};
pub use self::settings::{
    ConsumerSettings, DeliverySettings, MembershipSettings, OffsetReset, Settings, ShareSettings,
    StreamsSettings,
};
pub use self::timers::{RETRY_DELAY, Timers};
pub use self::topics::{Topic, Topics};
