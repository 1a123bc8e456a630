//! Reports and waits.
