//! Pairs the subschemas of two combined schemas: a maximum matching in a bipartite graph. `[P]`

use crate::Result;

/// The first of `left` items that cannot have a partner of its own among `right` others, if any.
/// `fits` is called only as needed, so lists in the same order take linear time.
pub fn first_unmatched(
    left: usize,
    right: usize,
    fits: &mut dyn FnMut(usize, usize) -> Result<bool>,
) -> Result<Option<usize>> {
    let mut owners = vec![None; right];
    let mut partners = vec![None; left];
    // For each right item: the last search that reached it, and from which left item.
    let mut reached = vec![(usize::MAX, 0); right];
    for start in 0..left {
        let mut queue = vec![start];
        let mut free = None;
        while free.is_none() {
            let Some(item) = queue.pop() else { return Ok(Some(start)) };
            let likely = partners[item.saturating_sub(1)].map_or(0, |previous: usize| previous + 1);
            for other in (0..right).map(|offset| (likely + offset) % right) {
                if fits(item, other)? && reached[other].0 != start {
                    reached[other] = (start, item);
                    let Some(owner) = owners[other] else {
                        free = Some(other);
                        break;
                    };
                    queue.push(owner);
                }
            }
        }
        // Each item on the way takes its new partner and frees its old one.
        while let Some(other) = free {
            let item = reached[other].1;
            owners[other] = Some(item);
            free = partners[item].replace(other);
        }
    }
    Ok(None)
}
