//! Access control lists, with the rules of Kafka's StandardAuthorizer. `[P]`
//!
//! An [`AclIndex`] holds the ACLs of a cluster, and a [`Policy`] the settings of a node. Together
//! they decide about an [`Action`].

mod filter;
mod host;
mod index;
mod policy;
mod terms;
#[cfg(test)]
mod tests;
mod validation;

pub use ottla_protocol::messages::access_control_entry_record::AccessControlEntryRecord as Acl;

pub use self::filter::AclFilter;
pub use self::host::{java_text, stored_host};
pub use self::index::AclIndex;
pub use self::policy::{Action, Policy, Verdict};
pub use self::terms::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
pub use self::validation::{InvalidAcl, validate};

/// In place of the name of a resource or user, or of a host: all of them.
const WILDCARD: &str = "*";
