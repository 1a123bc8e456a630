//! A limit for the size of responses. `[P]`

use ottla_protocol::{ApiError, ErrorCode};

/// Approximate maximum size of a response without records. Common clients reject responses above
/// 100 MB.
const LIMIT: usize = 96 << 20;

/// Counts the bytes of a response while it is built.
#[derive(Debug)]
pub struct AnswerLimit {
    left: usize,
}

impl AnswerLimit {
    /// An empty response.
    pub fn new() -> Self {
        Self { left: LIMIT }
    }

    /// Accounts for `bytes` more.
    ///
    /// # Errors
    /// The limit is exceeded; the client must request less at a time.
    pub fn take(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.left = self.left.checked_sub(bytes).ok_or_else(|| {
            let text = "The response would be too large. Request less at a time.";
            ApiError::new(ErrorCode::InvalidRequest, text)
        })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_that_does_not_fit_leaves_room_for_smaller_ones() {
        let mut limit = AnswerLimit::new();
        limit.take(LIMIT - 10).unwrap();
        assert_eq!(limit.take(11).unwrap_err().code, ErrorCode::InvalidRequest);
        limit.take(10).unwrap();
    }
}
