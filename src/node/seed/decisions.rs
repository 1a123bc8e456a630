//! Decides whether the seed is loaded, and by which broker. `[P]`
//!
//! It is the one with the oldest registration. Each broker sees all that have registered before it, so
//! they agree without an election. A broker that was killed stays the oldest until it registers again,
//! which shows that its process has ended.
//!
//! A cluster that has topics loads a folder only if all its brokers vote for that same one. So a broker
//! that serves clients prevents it, and brokers with different folders cannot take turns.

use ottla_config::seed::{DIGEST, LOADING, RESETTING};
use ottla_metadata::cluster::ClusterImage;
use ottla_metadata::controller::seed::{data_topics, stored_setting, vote};
use ottla_types::BrokerId;

/// What a broker brings to its start.
#[derive(Clone, Copy, Debug)]
pub struct LocalSeed<'d> {
    pub node: BrokerId,
    /// Of its folder.
    pub digest: &'d str,
    /// The folder leads to no topic.
    pub is_empty: bool,
    pub may_reload: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoadRole {
    /// The cluster has data, from the seed or not, or there is nothing to load.
    Serve,
    /// Any topics are left from a load that has not ended, or are to be replaced.
    Load,
    WaitFor {
        node: BrokerId,
        has_begun: bool,
    },
}

pub fn load_role(image: &ClusterImage, local: LocalSeed<'_>) -> LoadRole {
    let has_begun = stored_setting(image, LOADING).is_some();
    match loader(image) {
        _ if !has_begun && (local.is_empty || data_topics(image).next().is_some()) => {
            LoadRole::Serve
        }
        Some(node) if node != local.node => LoadRole::WaitFor { node, has_begun },
        _ => LoadRole::Load,
    }
}

fn loader(image: &ClusterImage) -> Option<BrokerId> {
    image.brokers.values().min_by_key(|it| it.epoch).map(|it| it.id)
}

/// What a start does about the topics that a cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAction {
    /// There are none, or a load has begun: [`turn`] decides.
    NoData,
    Unchanged,
    WarnOfChange,
    /// No seed has filled the cluster, or one of a release that did not remember it.
    WarnOfOtherData,
    Refuse,
    Vote,
}

/// Only the digest shows that a seed has filled a cluster. Earlier releases took the loader's other
/// keys from any administrator.
pub fn start_action(image: &ClusterImage, local: LocalSeed<'_>) -> StartAction {
    let has_data = stored_setting(image, LOADING).is_none() && data_topics(image).next().is_some();
    // A reset that has not finished has left only a part of the folder.
    let needs_repair = local.may_reload && stored_setting(image, RESETTING).is_some();
    let is_same =
        stored_setting(image, DIGEST).map(|digest| digest == local.digest && !needs_repair);
    match (has_data, is_same, local.may_reload) {
        (false, _, _) => StartAction::NoData,
        (true, Some(true), _) => StartAction::Unchanged,
        (true, Some(false), false) => StartAction::WarnOfChange,
        (true, Some(false), true) => StartAction::Vote,
        (true, None, false) => StartAction::WarnOfOtherData,
        (true, None, true) => StartAction::Refuse,
    }
}

/// The state of the vote, for a broker that takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteState {
    /// The load has begun, and may have ended.
    LoadStarted,
    /// This broker has another folder, or has withdrawn.
    Against(BrokerId),
    Missing(BrokerId),
    /// This broker is to begin.
    Unanimous(BrokerId),
}

pub fn vote_state(image: &ClusterImage, local: LocalSeed<'_>) -> VoteState {
    if start_action(image, local) != StartAction::Vote {
        return VoteState::LoadStarted;
    }
    let local_epoch = image.brokers.get(&local.node).map(|it| it.epoch);
    let mut missing = None;
    for broker in image.brokers.values() {
        match vote(image, broker) {
            Some(digest) if digest == local.digest => {}
            // One that is fenced, or was killed before this start, may be about to start again with
            // this folder. An older one that still runs sees this broker's vote, and withdraws.
            Some(_) if !broker.fenced && Some(broker.epoch) > local_epoch => {
                return VoteState::Against(broker.id);
            }
            _ => missing = missing.or(Some(broker.id)),
        }
    }
    missing.map_or_else(
        || VoteState::Unanimous(loader(image).unwrap_or(local.node)),
        VoteState::Missing,
    )
}

/// The topics that a load would delete without a certain order. Earlier releases marked a load with
/// `true`, but also took that mark from administrators. It counts for the topics that a load creates.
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

    /// Node 2 has registered first, and node 3 is fenced. Each process has the number of its node.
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
            (&["t"], (SUSPENDED_RETENTION, "1"), WarnOfOtherData, Refuse),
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
