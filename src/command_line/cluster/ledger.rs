//! The rules and recent requests of a whole cluster.
//!
//! Each node has a copy of each rule, with an id of its own, and counts `times` for itself. Hits and
//! requests are collected here, so that they outlive a process, and a node that was paused or
//! restarted gets the rules that it lacks.

use std::collections::VecDeque;

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::{Method, StatusCode};
use ottla_broker::faults::unfired;
use ottla_types::{Sort as _, SortedMap, SortedSet};
use serde_json::{Value, json};

use super::peer::{Caller, Refusal};
use super::processes::Processes;

const RULES: &str = "/faults/rules";

/// The limits of one node apply to the cluster.
const MAX_RULES: usize = 1000;
const MAX_REQUESTS: usize = 10_000;

struct Rule {
    /// As the nodes have accepted it, without id and hits.
    fields: Value,
    /// Of each copy: by node, by the number of its process, and by its id there.
    hits: SortedMap<(u16, u64, u64), u64>,
    /// What the nodes have just said about their copies that never fired.
    explanations: Vec<String>,
}

/// What one process of a node has.
#[derive(Default)]
struct Copies {
    /// The number of the process.
    start: u64,
    /// Its id for each rule of the cluster.
    local_ids: SortedMap<u64, u64>,
    /// The reverse, also for the last removed rules, which requests can still name.
    ids: SortedMap<u64, u64>,
    /// Its id of the last request that was collected.
    last_request: u64,
}

impl Copies {
    /// Adds the node to one of its requests, and gives it the cluster's id of its rule.
    fn of_cluster(&self, node: u16, mut request: Value) -> Value {
        request["rule"] = json!(self.ids.get(&number(&request["rule"])));
        request["node"] = node.into();
        request
    }
}

#[derive(Default)]
pub struct Ledger {
    rules: SortedMap<u64, Rule>,
    last_rule: u64,
    requests: VecDeque<Value>,
    last_request: u64,
    nodes: SortedMap<u16, Copies>,
    /// The nodes have accepted a request without credentials.
    is_open: bool,
    /// The last credentials that they have accepted.
    accepted: Option<HeaderValue>,
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_default()
}

pub fn node_id(processes: &Processes, node: i64) -> Result<u16, Refusal> {
    processes.ids().find(|id| i64::from(*id) == node).ok_or_else(|| {
        let reason = format!("There is no node {node}, but 1 to {}.", processes.ids().end());
        Refusal::new(StatusCode::NOT_FOUND, reason)
    })
}

impl Ledger {
    /// Fails unless the nodes let the caller in. While none of them serves, only the last caller that
    /// they have let in is allowed, so that it can start them again.
    pub async fn authorize(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
    ) -> Result<(), Refusal> {
        if self.is_open {
            return Ok(());
        }
        for node in processes.running() {
            if caller.call(node, Method::GET, RULES, Bytes::new()).await?.is_some() {
                self.is_open = caller.authorization.is_none();
                self.accepted = caller.authorization.cloned();
                return Ok(());
            }
        }
        match self.accepted.as_ref().zip(caller.authorization) {
            Some((accepted, given)) if is_same(accepted.as_bytes(), given.as_bytes()) => Ok(()),
            _ => Err(Refusal::unavailable("No node serves requests, and none can check a login.")),
        }
    }

    fn copies(&mut self, processes: &Processes, node: u16) -> &mut Copies {
        let (start, copies) = (processes.starts(node), self.nodes.entry(node).or_default());
        if copies.start != start {
            *copies = Copies { start, ..Copies::default() };
        }
        copies
    }

    /// Collects the hits of all running nodes, and brings their rules up to date.
    pub async fn sync(&mut self, processes: &Processes, caller: Caller<'_>) -> Result<(), Refusal> {
        for node in processes.running() {
            self.sync_node(processes, caller, node).await?;
        }
        Ok(())
    }

    pub async fn sync_node(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
        node: u16,
    ) -> Result<(), Refusal> {
        let Some(listed) = caller.call(node, Method::GET, RULES, Bytes::new()).await? else {
            return Ok(());
        };
        let mut present = SortedSet::new();
        for copy in listed["rules"].as_array().into_iter().flatten() {
            self.count_hits(processes, node, copy);
            present.insert(number(&copy["id"]));
        }
        // Copies that were removed at the node itself are added again.
        self.copies(processes, node).local_ids.retain(|_, local| present.contains(&*local));
        for id in self.copies(processes, node).local_ids.clone().into_keys() {
            if !self.rules.contains_key(&id) {
                self.remove_copy(processes, caller, node, id).await?;
            }
        }
        for id in self.rules.keys().copied().collect::<Vec<_>>() {
            if !self.copies(processes, node).local_ids.contains_key(&id)
                && let Some(fields) = self.rules.get(&id).and_then(|rule| rule.rest_for(node))
                && let Some(copy) =
                    caller.call(node, Method::POST, RULES, fields.to_string().into()).await?
            {
                self.copies(processes, node).add(id, &copy);
            }
        }
        Ok(())
    }

    fn count_hits(&mut self, processes: &Processes, node: u16, copy: &Value) {
        let copies = self.copies(processes, node);
        let (start, id) = (copies.start, copies.ids.get(&number(&copy["id"])).copied());
        if let Some(rule) = id.and_then(|id| self.rules.get_mut(&id)) {
            rule.hits.insert((node, start, number(&copy["id"])), number(&copy["hits"]));
            rule.explanations.extend(copy["unfired"].as_str().map(str::to_owned));
        }
    }

    async fn remove_copy(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
        node: u16,
        id: u64,
    ) -> Result<(), Refusal> {
        let Some(local) = self.copies(processes, node).local_ids.get(&id).copied() else {
            return Ok(());
        };
        match caller.call(node, Method::DELETE, &format!("{RULES}/{local}"), Bytes::new()).await {
            Ok(copy) => copy.iter().for_each(|copy| self.count_hits(processes, node, copy)),
            Err(refusal) if refusal.status == StatusCode::NOT_FOUND => {}
            Err(refusal) => return Err(refusal),
        }
        self.copies(processes, node).local_ids.remove(&id);
        Ok(())
    }

    /// The first node checks the rule.
    pub async fn add_rule(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
        body: Bytes,
    ) -> Result<Value, Refusal> {
        if self.rules.len() >= MAX_RULES {
            let reason = format!("There can be at most {MAX_RULES} rules; remove used-up ones.");
            return Err(Refusal::new(StatusCode::CONFLICT, reason));
        }
        // A node cannot tell this from a rule for another one.
        let named = serde_json::from_slice::<Value>(&body).ok().and_then(|it| it["node"].as_i64());
        named.map(|node| node_id(processes, node)).transpose()?;
        // First the older rules, which take precedence.
        self.sync(processes, caller).await?;
        for node in processes.running() {
            let Some(mut fields) = caller.call(node, Method::POST, RULES, body.clone()).await?
            else {
                continue;
            };
            self.last_rule += 1;
            let id = self.last_rule;
            self.copies(processes, node).add(id, &fields);
            if let Some(fields) = fields.as_object_mut() {
                fields.retain(|key, _| key != "id" && key != "hits");
            }
            self.rules
                .insert(id, Rule { fields, hits: SortedMap::new(), explanations: Vec::new() });
            self.sync(processes, caller).await?;
            return self.rule(&id.to_string());
        }
        Err(Refusal::unavailable("No node serves requests."))
    }

    fn find(&self, id: &str) -> Result<(u64, &Rule), Refusal> {
        let found = id.parse().ok().and_then(|id| Some((id, self.rules.get(&id)?)));
        found
            .ok_or_else(|| Refusal::new(StatusCode::NOT_FOUND, format!("There is no rule {id:?}.")))
    }

    pub fn rule(&self, id: &str) -> Result<Value, Refusal> {
        self.find(id).map(|(id, rule)| rule.status(id))
    }

    pub fn rules(&self) -> Vec<Value> {
        self.rules.iter().map(|(id, rule)| rule.status(*id)).collect()
    }

    /// Returns the rules that have fired on no node and are not optional.
    pub async fn unfired_rules(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
    ) -> Result<Vec<Value>, Refusal> {
        self.sync(processes, caller).await?;
        for node in processes.running() {
            let listed = caller.call(node, Method::GET, "/faults/unfired", Bytes::new()).await?;
            for copy in listed.iter().filter_map(|it| it["rules"].as_array()).flatten() {
                self.count_hits(processes, node, copy);
            }
        }
        let all = self.rules.iter_mut().map(|(id, rule)| rule.explained_status(*id));
        Ok(all.filter(|status| status["unfired"].is_string()).collect())
    }

    /// Returns the rule with its final hits.
    pub async fn remove_rule(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
        id: &str,
    ) -> Result<Value, Refusal> {
        let (found, _) = self.find(id)?;
        for node in processes.running() {
            self.remove_copy(processes, caller, node, found).await?;
        }
        Ok(self.rules.remove(&found).map_or_default(|mut it| it.explained_status(found)))
    }

    /// Removes all rules, also those that were added at a node itself.
    pub async fn clear_rules(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
    ) -> Result<(), Refusal> {
        self.rules.clear();
        for node in processes.running() {
            caller.call(node, Method::DELETE, RULES, Bytes::new()).await?;
            self.copies(processes, node).local_ids.clear();
        }
        Ok(())
    }

    /// Takes over the new requests of these nodes, and numbers them in the order of their end.
    pub async fn collect_requests(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
        nodes: &[u16],
    ) -> Result<(), Refusal> {
        let (mut new, mut outcome) = (Vec::new(), Ok(()));
        for node in nodes.iter().copied() {
            let copies = self.copies(processes, node);
            let path = format!("/faults/requests?after={}", copies.last_request);
            let listed = caller.call(node, Method::GET, &path, Bytes::new()).await;
            let listed = listed.map_err(|refusal| outcome = Err(refusal)).ok().flatten();
            let Some(Value::Array(listed)) = listed.map(|mut it| it["requests"].take()) else {
                continue;
            };
            // Times are rounded, and must not change the order of one node's requests.
            let mut end = 0;
            for request in listed {
                let duration = request["duration_ms"].as_f64().unwrap_or_default() as u64;
                end = end.max(number(&request["time_ms"]) + duration);
                copies.last_request = number(&request["id"]);
                new.push((end, copies.of_cluster(node, request)));
            }
        }
        new.order_by_key(|(end, _)| *end);
        for (_, mut request) in new {
            self.last_request += 1;
            request["id"] = self.last_request.into();
            self.requests.push_back(request);
        }
        self.requests.drain(..self.requests.len().saturating_sub(MAX_REQUESTS));
        outcome
    }

    /// Returns the requests that rules are holding or delaying on the running nodes, the oldest first.
    pub async fn pending(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
    ) -> Result<Vec<Value>, Refusal> {
        let mut all = Vec::new();
        for node in processes.running() {
            let listed = caller.call(node, Method::GET, "/faults/pending", Bytes::new()).await?;
            if let Some(Value::Array(listed)) = listed.map(|mut it| it["pending"].take()) {
                let copies = self.copies(processes, node);
                all.extend(listed.into_iter().map(|it| copies.of_cluster(node, it)));
            }
        }
        all.order_by_key(|it| number(&it["time_ms"]));
        Ok(all)
    }

    pub fn requests_after(&self, id: u64) -> Vec<&Value> {
        self.requests.iter().filter(|request| number(&request["id"]) > id).collect()
    }

    pub async fn clear_requests(
        &mut self,
        processes: &Processes,
        caller: Caller<'_>,
    ) -> Result<(), Refusal> {
        self.requests.clear();
        for node in processes.running() {
            caller.call(node, Method::DELETE, "/faults/requests", Bytes::new()).await?;
        }
        Ok(())
    }
}

impl Rule {
    fn status(&self, id: u64) -> Value {
        let mut status = self.fields.clone();
        status["id"] = id.into();
        status["hits"] = self.hits.values().sum::<u64>().into();
        status
    }

    /// Returns the status, with the field `unfired` if the rule has fired on no node and is not optional.
    fn explained_status(&mut self, id: u64) -> Value {
        let mut status = self.status(id);
        // Only the coordinator of a group can add that it does not exist.
        let fullest = self.explanations.drain(..).max_by_key(String::len);
        if status["hits"] == 0 && self.fields["optional"] != true {
            status["unfired"] = fullest.unwrap_or_else(|| unfired::text(&self.fields, &[])).into();
        }
        status
    }

    /// The rule for a node that lacks it; `None` if its earlier copies there have used it up.
    fn rest_for(&self, node: u16) -> Option<Value> {
        let mut rest = self.fields.clone();
        let used = self.hits.iter().filter(|(copy, _)| copy.0 == node).map(|(_, hits)| hits).sum();
        if used > 0 {
            rest["skip"] = Value::Null;
        }
        if let Some(times) = self.fields["times"].as_u64() {
            rest["times"] = times.checked_sub(used).filter(|left| *left > 0)?.into();
        }
        Some(rest)
    }
}

impl Copies {
    fn add(&mut self, id: u64, copy: &Value) {
        self.local_ids.insert(id, number(&copy["id"]));
        self.ids.insert(number(&copy["id"]), id);
        let oldest_removed = self.ids.iter().find(|(_, id)| !self.local_ids.contains_key(*id));
        if let Some((&local, _)) = oldest_removed.filter(|_| self.ids.len() > 2 * MAX_RULES) {
            self.ids.remove(&local);
        }
    }
}

/// Takes the same time wherever the secrets differ.
fn is_same(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |differences, (a, b)| differences | (a ^ b)) == 0
}
