//! Tools for rights, credentials and quotas.

pub mod acls;
pub mod delegation_tokens;
pub mod quotas;
pub mod scram;
