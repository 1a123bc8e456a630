//! Who a client is and what it may do: TLS, SASL, ACLs and quotas. Nothing here uses a socket.

pub mod acl;
pub mod credentials;
mod principal;
pub mod quota;
pub mod sasl;
pub mod tls;

pub use self::principal::Principal;
