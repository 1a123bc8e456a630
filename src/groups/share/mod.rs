//! Share groups (KIP-932), whose members take single records from the same partitions. `[P]`

pub mod state;
