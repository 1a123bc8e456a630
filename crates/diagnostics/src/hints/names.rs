//! Whether the name of a topic looks like a misspelling of another. `[P]`

/// Shorter words, such as `eu` and `us`, differ by one letter on purpose.
const MIN_WORD_LEN: usize = 5;

/// The first of the `others` that `name` may be meant to be.
pub fn similar_topic<'a, T: AsRef<str>>(
    name: &str,
    mut others: impl Iterator<Item = &'a T>,
) -> Option<&'a T> {
    others.find(|other| {
        let (a, b) = (name.as_bytes(), other.as_ref().as_bytes());
        a != b && (letters(a).eq(letters(b)) || has_typo(a, b))
    })
}

/// Without case, and without separators unless they stand between digits.
fn letters(name: &[u8]) -> impl Iterator<Item = u8> {
    let is_digit = |at: usize| name.get(at).is_some_and(u8::is_ascii_digit);
    let counts = move |at: usize| at > 0 && is_digit(at - 1) && is_digit(at + 1);
    let kept = (0..name.len()).filter(move |at| name[*at].is_ascii_alphanumeric() || counts(*at));
    kept.map(|at| name[at].to_ascii_lowercase())
}

/// True if one letter of a word is missing, or two are swapped. A replaced letter is too often
/// another word, or one of a series.
fn has_typo(a: &[u8], b: &[u8]) -> bool {
    let (short, long) = if a.len() <= b.len() { (a, b) } else { (b, a) };
    let at = short.iter().zip(long).take_while(|(x, y)| x == y).count();
    let is_one_edit = match (&short[at..], &long[at..]) {
        (rest, [extra, others @ ..]) if rest == others => extra.is_ascii_lowercase(),
        ([x, y, rest @ ..], [y2, x2, others @ ..]) => {
            (x, y, rest) == (x2, y2, others) && x.is_ascii_lowercase() && y.is_ascii_lowercase()
        }
        _ => false,
    };
    let before = long[..at].iter().rev().take_while(|it| it.is_ascii_alphabetic()).count();
    let after = long[at..].iter().take_while(|it| it.is_ascii_alphabetic()).count();
    is_one_edit && before + after >= MIN_WORD_LEN
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    fn is_similar(a: &str, b: &str) -> bool {
        similar_topic(a, [b].iter()).is_some()
    }

    #[test]
    fn misspellings_are_similar_and_series_are_not() {
        for name in ["order.events", "Order-Events", "orderEvents", "order-event", "odrer-events"] {
            assert!(is_similar(name, "order-events"), "{name}");
        }
        for (a, b) in [
            ("orders", "orders"),
            ("orders-1", "orders-12"),
            ("orders-1-2", "orders-12"),
            ("topic", "topicA"),
            ("topica", "topicb"),
            ("orders-eu", "orders-ue"),
            ("orders", "orders-dlt"),
            ("input", "output"),
        ] {
            assert!(!is_similar(a, b), "{a} {b}");
        }
    }

    #[test]
    fn similarity_is_mutual() {
        fuzz(2000, &[b"order-events".to_vec()], |bytes| {
            let name = String::from_utf8_lossy(bytes);
            assert_eq!(is_similar(&name, "order-events"), is_similar("order-events", &name));
        });
    }
}
