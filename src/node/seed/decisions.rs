//! Decides whether the seed is loaded, and by which broker. `[P]`
//!
//! The broker with the oldest registration loads it. Each broker sees all brokers that registered
//! before it, so they agree without an election. A broker that was killed remains the oldest until
//! it registers again, which proves that its old process has ended.
//!
//! A cluster that has topics loads a folder only if all its brokers vote for the same folder. A
//! broker that serves clients therefore prevents a reload, and brokers with different folders
//! cannot overwrite each other's data.

use ottla_config::seed::{ADDED_DIGEST, DIGEST, LOADING, RESETTING};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::seed::{data_topics, stored_setting, vote};
use ottla_types::BrokerId;

use super::marks::MERGED;

/// The facts about this broker and its seed folder that the decisions need.
#[derive(Clone, Copy, Debug)]
pub struct LocalSeed<'d> {
    /// The id of this broker.
    pub node: BrokerId,
    /// The hash of this broker's seed folder.
    pub digest: &'d str,
    /// True if loading the folder would create no topic.
    pub is_empty: bool,
    /// True if the broker was started with `--reseed`.
    pub may_reload: bool,
}

/// This broker's role in loading the seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadRole {
    /// The broker serves clients: the cluster already has data, or there is nothing to load.
    Serve,
    /// The broker loads the seed. Any existing topics are left from an unfinished load, or are to
    /// be replaced.
    Load,
    /// The broker waits for another one to load the seed.
    WaitFor {
        /// The broker that loads the seed.
        node: BrokerId,
        /// True if that broker has set the mark of its load.
        has_begun: bool,
    },
}

/// Returns this broker's role, given the cluster's metadata.
pub fn load_role(image: &ClusterImage, local: LocalSeed<'_>) -> LoadRole {
    let has_begun = stored_setting(image, LOADING).is_some();
    if !has_begun && (local.is_empty || data_topics(image).next().is_some()) {
        return LoadRole::Serve;
    }
    match loader(image) {
        Some(node) if node != local.node => LoadRole::WaitFor { node, has_begun },
        _ => LoadRole::Load,
    }
}

fn loader(image: &ClusterImage) -> Option<BrokerId> {
    image.brokers.values().min_by_key(|it| it.epoch).map(|it| it.id)
}

/// What a starting broker does about the cluster's existing topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAction {
    /// The cluster has no topics, or a load has begun. [`load_role`] decides what happens next.
    NoData,
    /// The cluster has all of this same folder, and keeps its data.
    Unchanged,
    /// The folder has changed since it was loaded. The broker keeps the data, adds what is new, and
    /// warns of the rest.
    WarnOfChange,
    /// The data is not from a seed, or is from a release that stored no digest. The broker keeps
    /// the data, adds what it lacks, and warns of the rest.
    WarnOfOtherData,
    /// `--reseed` would delete data that is not known to come from a seed, so the startup fails.
    Refuse,
    /// The folder has changed and `--reseed` is set, so the broker votes for a reload.
    Vote,
}

/// Decides what to do about existing topics. Only the digest proves that a cluster was seeded,
/// because earlier releases let any administrator set the loader's other keys.
pub fn start_action(image: &ClusterImage, local: LocalSeed<'_>) -> StartAction {
    let has_data = stored_setting(image, LOADING).is_none() && data_topics(image).next().is_some();
    // A reset that has not finished has left only a part of the folder.
    let needs_repair = local.may_reload && stored_setting(image, RESETTING).is_some();
    let is_same = stored_setting(image, DIGEST).map(|digest| {
        let digest = if local.may_reload { digest } else { digest.trim_start_matches(MERGED) };
        digest == local.digest && !needs_repair
    });
    match (has_data, is_same, local.may_reload) {
        (false, _, _) => StartAction::NoData,
        (true, Some(true), _) => StartAction::Unchanged,
        (true, Some(false), false) => StartAction::WarnOfChange,
        (true, Some(false), true) => StartAction::Vote,
        (true, None, false) if stored_setting(image, ADDED_DIGEST) == Some(local.digest) => {
            StartAction::Unchanged
        }
        (true, None, false) => StartAction::WarnOfOtherData,
        (true, None, true) => StartAction::Refuse,
    }
}

/// The state of the vote on a reload, as a participating broker sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteState {
    /// The load has begun, and may have ended.
    LoadStarted,
    /// The given broker has another folder, or has withdrawn its vote.
    Against(BrokerId),
    /// The given broker has not voted for this folder yet.
    Missing(BrokerId),
    /// All brokers have voted for this folder, and the given broker must begin the load.
    Unanimous(BrokerId),
}

/// Counts the votes that are stored in the cluster's metadata.
pub fn vote_state(image: &ClusterImage, local: LocalSeed<'_>) -> VoteState {
    if start_action(image, local) != StartAction::Vote {
        return VoteState::LoadStarted;
    }
    let local_epoch = image.brokers.get(&local.node).map(|it| it.epoch);
    let mut missing = None;
    for broker in image.brokers.values() {
        match vote(image, broker) {
            Some(digest) if digest == local.digest => {}
            // Only a running broker that registered after this one counts as against. A fenced or
            // older broker may be about to restart with this folder. If an older broker is still
            // running, it sees this broker's vote and withdraws its own.
            Some(_) if !broker.fenced && Some(broker.epoch) > local_epoch => {
                return VoteState::Against(broker.id);
            }
            _ => missing = missing.or(Some(broker.id)),
        }
    }
    match missing {
        Some(node) => VoteState::Missing(node),
        None => VoteState::Unanimous(loader(image).unwrap_or(local.node)),
    }
}

/// Returns the topics that finishing a marked load would delete, although the mark may not be the
/// loader's.
///
/// A mark that holds a digest is always the loader's. Earlier releases used the value `true`, but
/// also let administrators set it, so that value only allows deleting the topics that a load
/// creates.
pub fn topics_at_risk<'i>(
    image: &'i ClusterImage,
    is_created_by_load: &dyn Fn(&str) -> bool,
) -> Vec<&'i str> {
    let is_digest = |mark: &str| mark.len() == 16 && mark.bytes().all(|it| it.is_ascii_hexdigit());
    let names = data_topics(image).map(|topic| &*topic.name);
    match stored_setting(image, LOADING) {
        Some("true") => names.filter(|name| !is_created_by_load(name)).collect(),
        Some(mark) if !is_digest(mark) => names.collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ottla_config::seed::SUSPENDED_RETENTION;
    use ottla_metadata::cluster::ConfigResource;
    use ottla_metadata::controller::seed::vote_setting;
    use ottla_protocol::messages::register_broker_record::RegisterBrokerRecord;
    use ottla_protocol::messages::topic_record::TopicRecord;
    use uuid::Uuid;

    use super::*;

    const NEW: &str = "00000000000000aa";
    const LOCAL: LocalSeed<'_> =
        LocalSeed { node: BrokerId(1), digest: NEW, is_empty: false, may_reload: true };

    /// Builds an image in which node 2 registered first and node 3 is fenced. Each broker's
    /// incarnation id equals its node id.
    fn image(topics: &[&str], settings: &[(&str, &str)]) -> ClusterImage {
        let mut image = ClusterImage::empty("c");
        for (broker_epoch, node) in (0..).zip([2_u8, 1, 3]) {
            let record = RegisterBrokerRecord {
                broker_id: node.into(),
                incarnation_id: Uuid::from_u128(node.into()),
                broker_epoch,
                fenced: node == 3,
                ..Default::default()
            };
            image.replay(image.offset + 1, &record.into()).unwrap();
        }
        for (id, name) in (1..).zip(topics) {
            let name = (*name).into();
            let topic_id = Uuid::from_u128(id);
            let record = TopicRecord { name, topic_id, ..Default::default() };
            image.replay(image.offset + 1, &record.into()).unwrap();
        }
        let settings = settings.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        image.configs.insert(ConfigResource::all_brokers(), Arc::new(settings.collect()));
        image
    }

    #[test]
    fn only_a_remembered_and_changed_folder_leads_to_a_vote() {
        use StartAction::{NoData, Refuse, Unchanged, Vote, WarnOfChange, WarnOfOtherData};
        for (topics, setting, without_option, with_option) in [
            (&[][..], (DIGEST, "old"), NoData, NoData),
            (&["t"], (LOADING, NEW), NoData, NoData),
            (&["t"], (DIGEST, NEW), Unchanged, Unchanged),
            (&["t"], (DIGEST, "old"), WarnOfChange, Vote),
            (&["t"], (DIGEST, "merged:00000000000000aa"), Unchanged, Vote),
            (&["t"], (SUSPENDED_RETENTION, "1"), WarnOfOtherData, Refuse),
            (&["t"], (ADDED_DIGEST, NEW), Unchanged, Refuse),
            (&["t"], (ADDED_DIGEST, "old"), WarnOfOtherData, Refuse),
        ] {
            let image = image(topics, &[setting]);
            let actions = [false, true]
                .map(|may_reload| start_action(&image, LocalSeed { may_reload, ..LOCAL }));
            assert_eq!(actions, [without_option, with_option], "{setting:?}");
        }
    }

    #[test]
    fn a_reload_needs_the_same_vote_of_all_present_processes() {
        let [one, two, three] = [1, 2, 3].map(BrokerId);
        for (node, votes, expected) in [
            (one, [(1, NEW), (2, NEW), (3, NEW)], VoteState::Unanimous(two)),
            (two, [(1, "other"), (2, NEW), (3, NEW)], VoteState::Against(one)),
            (one, [(1, NEW), (2, "other"), (3, NEW)], VoteState::Missing(two)),
            (one, [(1, NEW), (9, NEW), (3, NEW)], VoteState::Missing(two)),
            (one, [(1, NEW), (2, NEW), (3, "other")], VoteState::Missing(three)),
        ] {
            let local = LocalSeed { node, ..LOCAL };
            let votes = (1..).zip(votes).map(|(node, (process, digest))| {
                vote_setting(BrokerId(node), Uuid::from_u128(process), digest)
            });
            let votes = Vec::from_iter(votes);
            let mut settings = Vec::from_iter(votes.iter().map(|(key, value)| (&**key, &**value)));
            settings.push((DIGEST, "old"));
            assert_eq!(vote_state(&image(&["t"], &settings), local), expected);
            settings.push((LOADING, NEW));
            assert_eq!(vote_state(&image(&["t"], &settings), local), VoteState::LoadStarted);
        }
    }

    #[test]
    fn a_mark_that_may_be_an_administrators_deletes_only_the_topics_of_a_load() {
        for (mark, expected) in [(NEW, &[][..]), ("true", &["mine"]), ("1", &["mine", "seeded"])] {
            let image = image(&["mine", "seeded"], &[(LOADING, mark)]);
            assert_eq!(topics_at_risk(&image, &|name| name == "seeded"), expected);
        }
    }
}
