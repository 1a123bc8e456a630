//! The rules of consumer, share and streams groups. `[P]`
//!
//! Read first: `group.rs`, the interface of each kind; then `context.rs` and `records.rs`.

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

pub use self::context::{Client, Context, Job, JobResult, Outcome};
pub use self::group::{CommittedPartition, Committer, Kind, MemberIdentity, ModernGroup};
pub use self::migration::{ClassicMember, ClassicState, Downgrade};
pub use self::quoted::Quoted;
pub use self::records::{Entry, Key, Part};
pub use self::settings::{
    ConsumerSettings, DeliverySettings, MembershipSettings, OffsetReset, Settings, ShareSettings,
    StreamsSettings,
};
pub use self::timers::Timers;
pub use self::topics::{Topic, Topics};
