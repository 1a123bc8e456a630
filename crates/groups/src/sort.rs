//! Stable sorts that are compiled once. `[P]`
//!
//! The standard library's sorts are compiled again for each type and closure, which takes thousands
//! of lines each time. These sort pairs of key and position, and then move the items.

/// Sorts by a text.
pub fn by_name<T>(items: &mut [T], name: impl Fn(&T) -> &str) {
    let mut keys = Vec::with_capacity(items.len());
    for (at, item) in items.iter().enumerate() {
        keys.push((name(item), at));
    }
    keys.sort_unstable();
    let order = positions(keys);
    permute(order, &mut |a, b| items.swap(a, b));
}

fn positions<K>(keys: Vec<(K, usize)>) -> Vec<usize> {
    keys.into_iter().map(|(_, at)| at).collect()
}

/// Brings the item at `order[n]` to the position `n`, one cycle after another.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut at = start;
        loop {
            let from = std::mem::replace(&mut order[at], at);
            if from == start {
                break;
            }
            swap(at, from);
            at = from;
        }
    }
}
