//! Tells the internal topics of a Kafka Streams application from those of another application whose
//! id begins with the same text, such as `counts` and `counts-v2`. `[P]`

use ottla_operations::groups::streams::is_named_as_internal;

/// The application that an internal topic belongs to.
#[derive(Debug, Eq, PartialEq)]
pub enum Owner<'t> {
    /// Nothing speaks against the application that is reset.
    This,
    /// The application that has this group.
    Other(&'t str),
    /// The name suggests an application with this id, but no such group exists.
    Doubtful(&'t str),
}

/// Returns the owner of a topic that is named like an internal topic of `application`. `groups` has
/// the ids of all groups of the cluster.
pub fn owner<'t>(topic: &'t str, application: &str, groups: &[&'t str]) -> Owner<'t> {
    let is_owner = |id: &&str| {
        // In `app-counts-changelog`, a group `app-counts` would leave no name for the store.
        let has_store = || topic.get(id.len() + 1..).is_some_and(|rest| rest.contains('-'));
        is_named_as_internal(topic, id) && has_store()
    };
    let longer = groups.iter().copied().filter(|id| id.len() > application.len());
    if let Some(other) = longer.filter(is_owner).max_by_key(|id| id.len()) {
        return Owner::Other(other);
    }
    // A group expires some days after its application has stopped, but the topics stay.
    let rest = topic.get(application.len()..).unwrap_or_default();
    let generated = ["-KSTREAM-", "-KTABLE-"].iter().filter_map(|name| rest.find(name)).min();
    let first_word = rest.split('-').nth(1).unwrap_or_default();
    let number = first_word.strip_prefix(['v', 'V']).unwrap_or_default();
    let is_version = number.parse::<u32>().is_ok();
    let suffix = generated.or_else(|| is_version.then_some(1 + first_word.len()));
    let id = suffix.filter(|len| *len > 0).and_then(|len| topic.get(..application.len() + len));
    id.filter(is_owner).map_or(Owner::This, Owner::Doubtful)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_belongs_to_the_longest_id_that_fits() {
        let groups = ["app", "app-eu", "app-eu-west", "app-counts", "ap", "apple"];
        for (topic, expected) in [
            ("app-counts-changelog", Owner::This),
            ("app-daily-counts-changelog", Owner::This),
            ("app-europe-counts-changelog", Owner::This),
            ("app-v1.orders-STATE-STORE-0000000000-changelog", Owner::This),
            ("app-v2-changelog", Owner::This),
            ("app-KSTREAM-AGGREGATE-STATE-STORE-0000000003-changelog", Owner::This),
            ("app-eu-counts-changelog", Owner::Other("app-eu")),
            ("app-eu-west-counts-repartition", Owner::Other("app-eu-west")),
            ("app-v2-counts-changelog", Owner::Doubtful("app-v2")),
            ("app-old-KTABLE-REDUCE-STATE-STORE-0000000003-changelog", Owner::Doubtful("app-old")),
        ] {
            assert_eq!(owner(topic, "app", &groups), expected, "{topic}");
        }
    }
}
