//! The rules of consumer, share and streams groups. `[P]`

pub mod assignor;
