//! The identity of a client. `[P]`

use std::fmt;

use ottla_protocol::Str;

/// An authenticated identity, to which ACLs and quotas apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// Its type, such as `User`.
    pub kind: Str,
    /// Its name.
    pub name: Str,
    /// The client has logged in with a delegation token of this owner, and cannot manage tokens.
    pub token_authenticated: bool,
}

impl Principal {
    /// The principal of clients that are not authenticated.
    pub const ANONYMOUS: Self = Self {
        kind: Str::from_static("User"),
        name: Str::from_static("ANONYMOUS"),
        token_authenticated: false,
    };

    /// The user with this name.
    pub fn user(name: impl Into<Str>) -> Self {
        Self { name: name.into(), ..Self::ANONYMOUS }
    }
}

/// `User:alice`, as in ACLs. The name is a client's text: quote it in log lines.
impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}
