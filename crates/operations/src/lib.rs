//! What the commands and the web UI do to a cluster, written once for both.
//!
//! An operation has a plan, which reads the cluster, checks everything and changes nothing, and a run, which
//! carries the plan out. Its choices and refusals are typed values, and each front end puts them into its own
//! words. This crate knows nothing of the console, options or HTTP routes. It gets its Kafka client and its
//! registry client from the caller, because those of the web UI carry the logged-in user.
//!
//! | To do this | use |
//! |---|---|
//! | write records to a topic | [`mod@write`] |
//! | copy records from one topic to another | [`copy`] |
//! | bring a cluster up to a seed folder | [`apply`] |
//! | create, change, empty or delete topics | [`topics`] |
//! | read or change configs | [`configs`] |
//! | manage SCRAM users, ACLs or quotas | [`users`], [`acls`], [`quotas`] |
//! | reset or delete offsets, or delete groups | [`groups`] |
//! | register, check or delete schemas | [`schemas`] |

pub mod acls;
pub mod apply;
mod batches;
pub mod change;
pub mod configs;
pub mod copy;
pub mod groups;
pub mod plan;
pub mod quotas;
pub mod schemas;
pub mod topics;
pub mod typed;
pub mod users;
pub mod write;
