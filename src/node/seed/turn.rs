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
use ottla_metadata::controller::seed::{data_topics, stored, vote};
use ottla_types::BrokerId;

/// What a broker brings to its start.
#[derive(Clone, Copy, Debug)]
pub struct Own<'d> {
    pub node: BrokerId,
    /// Of its folder.
    pub digest: &'d str,
    /// The folder leads to no topic.
    pub is_empty: bool,
    pub may_reload: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The cluster has data, from the seed or not, or there is nothing to load.
    Serve,
    /// Any topics are left from a load that has not ended, or are to be replaced.
    Load,
    WaitFor {
        node: BrokerId,
        has_begun: bool,
    },
}

pub fn turn(image: &ClusterImage, own: Own<'_>) -> Turn {
    let has_begun = stored(image, LOADING).is_some();
    match loader(image) {
        _ if !has_begun && (own.is_empty || data_topics(image).next().is_some()) => Turn::Serve,
        Some(node) if node != own.node => Turn::WaitFor { node, has_begun },
        _ => Turn::Load,
    }
}

fn loader(image: &ClusterImage) -> Option<BrokerId> {
    image.brokers.values().min_by_key(|it| it.epoch).map(|it| it.id)
}

/// What a start does about the topics that a cluster has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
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
pub fn verdict(image: &ClusterImage, own: Own<'_>) -> Verdict {
    let has_data = stored(image, LOADING).is_none() && data_topics(image).next().is_some();
    // A reset that has not finished has left only a part of the folder.
    let needs_repair = own.may_reload && stored(image, RESETTING).is_some();
    let is_same = stored(image, DIGEST).map(|digest| digest == own.digest && !needs_repair);
    match (has_data, is_same, own.may_reload) {
        (false, _, _) => Verdict::NoData,
        (true, Some(true), _) => Verdict::Unchanged,
        (true, Some(false), false) => Verdict::WarnOfChange,
        (true, Some(false), true) => Verdict::Vote,
        (true, None, false) => Verdict::WarnOfOtherData,
        (true, None, true) => Verdict::Refuse,
    }
}

/// The state of the vote, for a broker that takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ballot {
    /// The load has begun, and may have ended.
    Closed,
    /// This broker has another folder, or has withdrawn.
    Against(BrokerId),
    Lacks(BrokerId),
    /// This broker is to begin.
    Agreed(BrokerId),
}

pub fn ballot(image: &ClusterImage, own: Own<'_>) -> Ballot {
    if verdict(image, own) != Verdict::Vote {
        return Ballot::Closed;
    }
    let own_epoch = image.brokers.get(&own.node).map(|it| it.epoch);
    let mut lacking = None;
    for broker in image.brokers.values() {
        match vote(image, broker) {
            Some(digest) if digest == own.digest => {}
            // One that is fenced, or was killed before this start, may be about to start again with
            // this folder. An older one that still runs sees this broker's vote, and withdraws.
            Some(_) if !broker.fenced && Some(broker.epoch) > own_epoch => {
                return Ballot::Against(broker.id);
            }
            _ => lacking = lacking.or(Some(broker.id)),
        }
    }
    lacking.map_or_else(|| Ballot::Agreed(loader(image).unwrap_or(own.node)), Ballot::Lacks)
}

/// The topics that a load would delete without a certain order. Earlier releases marked a load with
/// `true`, but also took that mark from administrators. It counts for the topics that a load creates.
pub fn endangered<'i>(image: &'i ClusterImage, is_of_load: &dyn Fn(&str) -> bool) -> Vec<&'i str> {
    let is_digest = |mark: &str| mark.len() == 16 && mark.bytes().all(|it| it.is_ascii_hexdigit());
    let names = data_topics(image).map(|topic| &*topic.name);
    match stored(image, LOADING) {
        Some("true") => names.filter(|name| !is_of_load(name)).collect(),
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
    const OWN: Own<'_> = Own { node: BrokerId(1), digest: NEW, is_empty: false, may_reload: true };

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
        use Verdict::{NoData, Refuse, Unchanged, Vote, WarnOfChange, WarnOfOtherData};
        for (topics, setting, without_option, with_option) in [
            (&[][..], (DIGEST, "old"), NoData, NoData),
            (&["t"], (LOADING, NEW), NoData, NoData),
            (&["t"], (DIGEST, NEW), Unchanged, Unchanged),
            (&["t"], (DIGEST, "old"), WarnOfChange, Vote),
            (&["t"], (SUSPENDED_RETENTION, "1"), WarnOfOtherData, Refuse),
        ] {
            let image = image(topics, &[setting]);
            let verdicts =
                [false, true].map(|may_reload| verdict(&image, Own { may_reload, ..OWN }));
            assert_eq!(verdicts, [without_option, with_option], "{setting:?}");
        }
    }

    #[test]
    fn a_reload_needs_the_same_vote_of_all_present_processes() {
        let [one, two, three] = [1, 2, 3].map(BrokerId);
        for (node, votes, expected) in [
            (one, [(1, NEW), (2, NEW), (3, NEW)], Ballot::Agreed(two)),
            (two, [(1, "other"), (2, NEW), (3, NEW)], Ballot::Against(one)),
            (one, [(1, NEW), (2, "other"), (3, NEW)], Ballot::Lacks(two)),
            (one, [(1, NEW), (9, NEW), (3, NEW)], Ballot::Lacks(two)),
            (one, [(1, NEW), (2, NEW), (3, "other")], Ballot::Lacks(three)),
        ] {
            let own = Own { node, ..OWN };
            let votes = (1..).zip(votes).map(|(node, (process, digest))| {
                vote_setting(BrokerId(node), Uuid::from_u128(process), digest)
            });
            let votes = Vec::from_iter(votes);
            let mut settings = Vec::from_iter(votes.iter().map(|(key, value)| (&**key, &**value)));
            settings.push((DIGEST, "old"));
            assert_eq!(ballot(&image(&["t"], &settings), own), expected);
            settings.push((LOADING, NEW));
            assert_eq!(ballot(&image(&["t"], &settings), own), Ballot::Closed);
        }
    }

    #[test]
    fn a_mark_that_may_be_an_administrators_deletes_only_the_topics_of_a_load() {
        for (mark, expected) in [(NEW, &[][..]), ("true", &["mine"]), ("1", &["mine", "seeded"])] {
            let image = image(&["mine", "seeded"], &[(LOADING, mark)]);
            assert_eq!(endangered(&image, &|name| name == "seeded"), expected);
        }
    }
}
