//! The rules of a node: decides which one fires, and counts the hits. `[P]`

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_protocol::apis::Api;

use super::FaultError;
use super::rule::{Effect, Rule};

/// Maximum number of rules, including those that are used up.
const MAX_RULES: usize = 1000;

/// A rule that has been added.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RuleStatus {
    /// Its number on this node. Numbers begin at 1 and are not used again.
    pub id: u64,
    /// The rule as it was added, with Kafka's names for its API and error.
    pub rule: Rule,
    /// The number of requests on which it has fired.
    pub hits: u64,
}

/// The rule that fires on a request.
#[derive(Debug)]
pub struct Hit {
    pub id: u64,
    pub rule: Arc<Rule>,
    pub effect: Effect,
    /// Set if the effect is an error.
    pub error: Option<ErrorCode>,
}

/// What rules need to know about a request before they look at its parts.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub api: Api,
    pub client_id: &'a str,
    /// The id of this node.
    pub node: i32,
    /// False for a Produce with acks=0.
    pub has_response: bool,
}

#[derive(Debug, Default)]
pub struct RuleSet {
    /// The oldest first.
    entries: Vec<Entry>,
    /// The last [`MAX_RULES`] rules that were removed, by which a Rust test is judged when it ends.
    removed: VecDeque<Entry>,
    last_id: u64,
}

#[derive(Debug)]
struct Entry {
    id: u64,
    rule: Arc<Rule>,
    /// `None` for all.
    api: Option<Api>,
    error: Option<ErrorCode>,
    skipped: u64,
    hits: u64,
    /// The state of its random numbers.
    state: u64,
}

impl RuleSet {
    pub fn add(&mut self, mut rule: Rule) -> Result<u64, FaultError> {
        let (api, error) = rule.check().map_err(FaultError::Invalid)?;
        if self.entries.len() >= MAX_RULES {
            let reason = format!("There can be {MAX_RULES} rules, used up or not. Remove some.");
            return Err(FaultError::Conflict(reason));
        }
        self.last_id += 1;
        let (id, state) = (self.last_id, rule.probability.map_or(0, |(_, seed)| seed));
        self.entries.push(Entry {
            id,
            rule: Arc::new(rule),
            api,
            error,
            skipped: 0,
            hits: 0,
            state,
        });
        Ok(id)
    }

    pub fn all(&self) -> Vec<RuleStatus> {
        self.entries.iter().map(Entry::status).collect()
    }

    pub fn get(&self, id: u64) -> Result<RuleStatus, FaultError> {
        let entry = self.entries.iter().find(|entry| entry.id == id);
        entry
            .map(Entry::status)
            .ok_or_else(|| FaultError::NotFound(format!("There is no rule {id}.")))
    }

    pub fn remove(&mut self, id: u64) -> Result<RuleStatus, FaultError> {
        let status = self.get(id)?;
        self.remove_where(|entry| entry.id == id);
        Ok(status)
    }

    pub fn clear(&mut self) {
        self.remove_where(|_| true);
    }

    fn remove_where(&mut self, is_removed: impl FnMut(&mut Entry) -> bool) {
        self.removed.extend(self.entries.extract_if(.., is_removed));
        self.removed.drain(..self.removed.len().saturating_sub(MAX_RULES));
    }

    /// Returns the last rules that were removed, and then those that are left.
    pub fn history(&self) -> Vec<RuleStatus> {
        self.removed.iter().chain(&self.entries).map(Entry::status).collect()
    }

    /// Returns the number of rules, including those that are used up.
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    pub fn can_fire(&self) -> bool {
        self.entries.iter().any(Entry::can_fire)
    }

    /// Counts a hit for the oldest rule that fires. `has_part` tells if a rule matches any part of the
    /// request.
    pub fn fire(
        &mut self,
        request: Candidate<'_>,
        has_part: &mut dyn FnMut(&Rule) -> bool,
    ) -> Option<Hit> {
        for entry in self.entries.iter_mut().filter(|entry| entry.applies_to(request)) {
            // Without a part, a response has no place for the error.
            let needs_part = entry.rule.has_filter() || entry.error.is_some();
            if (!needs_part || has_part(&entry.rule)) && !entry.skips() && entry.draw() {
                entry.hits += 1;
                return Some(Hit {
                    id: entry.id,
                    rule: Arc::clone(&entry.rule),
                    effect: entry.rule.effect.clone(),
                    error: entry.error,
                });
            }
        }
        None
    }
}

impl Entry {
    fn status(&self) -> RuleStatus {
        RuleStatus { id: self.id, rule: Rule::clone(&self.rule), hits: self.hits }
    }

    fn can_fire(&self) -> bool {
        self.rule.times.is_none_or(|times| self.hits < times)
    }

    fn applies_to(&self, request: Candidate<'_>) -> bool {
        let needs_response = matches!(self.rule.effect, Effect::Delay(_) | Effect::LoseResponse);
        self.api.is_none_or(|api| api == request.api)
            && self.rule.node.is_none_or(|node| node == request.node)
            && self.can_fire()
            && self.rule.client_id.as_ref().is_none_or(|id| id == request.client_id)
            && (request.has_response || !needs_response)
    }

    /// True for the first matching requests, as many as the rule lets pass.
    fn skips(&mut self) -> bool {
        let skips = self.rule.skip.is_some_and(|count| self.skipped < count);
        self.skipped += u64::from(skips);
        skips
    }

    /// True with the rule's probability. This is SplitMix64, and not a generator of a library, because
    /// the seeds in users' tests must select the same requests in every release.
    fn draw(&mut self) -> bool {
        let Some((probability, _)) = self.rule.probability else { return true };
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.state;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^= bits >> 31;
        ((bits >> 11) as f64) < probability * (1_u64 << 53) as f64
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const PRODUCE: Candidate<'_> =
        Candidate { api: Api::Produce, client_id: "app", node: 1, has_response: true };

    fn fired(rules: &mut RuleSet, request: Candidate<'_>, count: usize) -> Vec<u64> {
        (0..count).map(|_| rules.fire(request, &mut |_| true).map_or(0, |hit| hit.id)).collect()
    }

    #[test]
    fn the_oldest_rule_fires_until_it_is_used_up() {
        let (mut rules, lose) = (RuleSet::default(), || Rule::new("Produce", Effect::LoseResponse));
        for rule in [lose().client_id("other"), lose().times(2), lose().times(1)] {
            rules.add(rule).unwrap();
        }
        assert_eq!(fired(&mut rules, Candidate { api: Api::Fetch, ..PRODUCE }, 1), [0]);
        assert_eq!(fired(&mut rules, Candidate { has_response: false, ..PRODUCE }, 1), [0]);
        assert_eq!(fired(&mut rules, PRODUCE, 4), [2, 2, 3, 0]);
        assert_eq!(rules.remove(2).unwrap().hits, 2);
        assert_eq!(rules.all().iter().map(|it| it.hits).collect::<Vec<_>>(), [0, 1]);
        rules.clear();
        assert_eq!(rules.add(lose()), Ok(4));
        (1..MAX_RULES).for_each(|_| assert!(rules.add(lose()).is_ok()));
        assert_matches!(rules.add(lose()), Err(FaultError::Conflict(_)));
    }

    #[test]
    fn a_rule_can_skip_requests_name_a_node_and_cover_all_apis() {
        let mut rules = RuleSet::default();
        rules.add(Rule::new("ALL", Effect::Disconnect).node(2)).unwrap();
        rules.add(Rule::new("0", Effect::error("msg_size_too_large")).skip(2).times(2)).unwrap();
        for api in [Api::Produce, Api::Heartbeat] {
            assert_eq!(fired(&mut rules, Candidate { api, node: 2, ..PRODUCE }, 1), [1]);
        }
        assert!(rules.fire(PRODUCE, &mut |_| false).is_none());
        assert_eq!(fired(&mut rules, PRODUCE, 5), [0, 0, 2, 2, 0]);
        let named = Rule::new("Produce", Effect::error("MESSAGE_TOO_LARGE")).skip(2).times(2);
        assert_eq!(rules.get(2).unwrap().rule, named);
    }

    #[test]
    fn a_seed_selects_the_same_requests_in_every_release() {
        let draws = |probability, seed, count| {
            let mut rules = RuleSet::default();
            let rule = Rule::new("Produce", Effect::Disconnect).probability(probability, seed);
            rules.add(rule).unwrap();
            fired(&mut rules, PRODUCE, count)
        };
        // The generator begins with 0xe220…, 0x6e78…, 0x06c4… and 0xf88b….
        assert_eq!(draws(0.5, 0, 4), [0, 1, 1, 0]);
        assert_ne!(draws(0.5, 1, 64), draws(0.5, 2, 64));
        assert!((900..1100).contains(&draws(0.1, 7, 10_000).iter().sum::<u64>()));
        assert_eq!(draws(1.0, 7, 100), [1; 100]);
    }
}
