//! No complete segment leaves the store without an order of the operator.
//!
//! The orders are the deletion of a topic, and the switch that turns its tiering off. The topic that
//! expires is left out: the model checks its log start, and that all later records can be read.

use std::collections::BTreeSet;

use ottla_metadata::cluster::{ClusterImage, ConfigResource, Topic};
use ottla_tiering::objects::Object;
use ottla_types::uuid_text;

use super::World;
use crate::model::Kind;

/// What the operator has given up, as beginnings of keys.
#[derive(Debug, Default)]
pub struct Orders {
    /// Topics that are deleted or switched off. That covers uploads which are still under way.
    standing: BTreeSet<String>,
    /// The objects that a topic had when its order ended.
    ended: BTreeSet<String>,
}

pub fn prefix(topic: &Topic) -> String {
    format!("{}-{}/", topic.name, uuid_text(topic.id))
}

pub fn is_tiered(image: &ClusterImage, topic: &str) -> bool {
    let settings = image.settings(&ConfigResource::topic(topic));
    settings.and_then(|it| it.get("remote.storage.enable")).is_some_and(|it| &**it == "true")
}

impl World {
    /// Notes the orders in a change of the committed metadata.
    pub(in super::super) fn note_orders(&self, before: &ClusterImage, after: &ClusterImage) {
        let Some(store) = &self.store else { return };
        for topic in before.topics.values() {
            let (was, is) = (is_tiered(before, &topic.name), is_tiered(after, &topic.name));
            if after.topic_by_id(topic.id).is_none() || was && !is {
                store.orders.lock().standing.insert(prefix(topic));
            } else if is && !was {
                self.end_orders(&prefix(topic));
            }
        }
    }

    /// The orders for keys with this beginning cover no later uploads.
    pub(super) fn end_orders(&self, beginning: &str) {
        let store = self.store.as_ref().unwrap();
        let Orders { standing, ended } = &mut *store.orders.lock();
        for prefix in standing.extract_if(.., |it| it.starts_with(beginning)) {
            ended.extend(store.keys().into_iter().filter(|key| key.starts_with(&prefix)));
        }
    }

    /// The operator gives up all objects that the store has now.
    pub(super) fn note_discard(&self) {
        let store = self.store.as_ref().unwrap();
        store.orders.lock().ended.extend(store.keys());
    }

    /// Judges the objects that were deleted in the last step.
    pub(in super::super) fn check_deleted_objects(&self) {
        let Some(store) = &self.store else { return };
        let deleted = std::mem::take(&mut store.contents.lock().deleted);
        let orders = store.orders.lock();
        for key in deleted {
            if key.starts_with(Kind::Expiring.topic())
                || orders.ended.contains(&key)
                || orders.standing.iter().any(|prefix| key.starts_with(prefix))
            {
                continue;
            }
            let tierings = self.processes().filter_map(|it| it.parts.tiering.as_ref());
            for table in tierings.flat_map(|tiering| tiering.tables()) {
                let mut complete = table.entries().filter(|entry| entry.was_complete);
                let found = complete.find(|entry| Object::Log.key(&entry.segment) == key);
                let Some(segment) = found.map(|entry| &entry.segment) else { continue };
                // A copy can finish just after another leader has replaced it.
                let mut others = table.finished().filter(|it| it.id != segment.id);
                let is_replaced = others.any(|it| (it.start..it.end).contains(&segment.start));
                assert!(is_replaced, "{key} was deleted without an order");
            }
        }
    }
}
