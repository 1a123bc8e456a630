//! Access control lists, with the rules of Kafka's StandardAuthorizer. `[P]`

mod terms;

pub use self::terms::{CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
