//! Appending to settings of type list, and subtracting from them. `[P]`

use ottla_system::sys::hash::{HashMap, HashSet};

/// The values in the text of a list setting.
fn values(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|value| !value.is_empty())
}

/// Appends the values of `added` that are not in the list yet. A value that `added` repeats is
/// appended as often.
pub fn append<'a>(list: &'a str, added: impl IntoIterator<Item = &'a str>) -> String {
    let before: HashSet<&str> = values(list).collect();
    let new = added.into_iter().filter(|value| !before.contains(value));
    values(list).chain(new).collect::<Vec<_>>().join(",")
}

/// Removes the values of `removed` from the list; each removes its first occurrence only.
pub fn subtract(list: &str, removed: &str) -> String {
    let mut times = HashMap::<&str, usize>::default();
    removed.split(',').for_each(|value| *times.entry(value).or_default() += 1);
    let kept = values(list).filter(|value| match times.get_mut(*value) {
        Some(left @ 1..) => {
            *left -= 1;
            false
        }
        _ => true,
    });
    kept.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn append_adds_missing_values_and_subtract_removes_one_for_one() {
        assert_eq!(append("", ["a"]), "a");
        assert_eq!(append("a,b", ["b", "c"]), "a,b,c");
        assert_eq!(append("a", ["b", "b"]), "a,b,b");
        assert_eq!(subtract("a,b,a", "a"), "b,a");
        assert_eq!(subtract("a,b,a", "a,a,c"), "b");
        assert_eq!(subtract("", "a"), "");
    }
}
