//! How much of a large response is sent before the thread's other connections have their turn.
//!
//! Short turns keep the latency of the others low, and cost system calls. So a connection gets long
//! ones while no other has had a response for some time.

use std::cell::Cell;

/// Number of bytes in a turn on a thread that others use too.
pub const SHORT_TURN: usize = 128 * 1024;

/// Number of bytes in a turn of a connection that is alone.
const LONG_TURN: usize = 1024 * 1024;

/// A connection is alone when it has sent so many bytes in a row.
const ALONE_AFTER: usize = 16 * LONG_TURN;

thread_local! {
    /// The connection that has sent last, and its bytes since another one has.
    static STREAK: Cell<(usize, usize)> = const { Cell::new((0, 0)) };
}

/// Counts bytes that a connection of this thread has sent.
pub fn count(connection: usize, bytes: usize) {
    STREAK.set((connection, bytes_in_a_row(connection).saturating_add(bytes)));
}

/// Number of bytes in the connection's next turn.
pub fn length(connection: usize) -> usize {
    if bytes_in_a_row(connection) > ALONE_AFTER { LONG_TURN } else { SHORT_TURN }
}

fn bytes_in_a_row(connection: usize) -> usize {
    let (last, bytes) = STREAK.get();
    if last == connection { bytes } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn turns_are_long_until_another_connection_sends() {
        count(1, ALONE_AFTER);
        assert_eq!(length(1), SHORT_TURN);
        count(1, 1);
        assert_eq!((length(1), length(2)), (LONG_TURN, SHORT_TURN));
        count(2, 50);
        count(1, LONG_TURN);
        assert_eq!(length(1), SHORT_TURN);
    }
}
