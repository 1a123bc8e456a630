//! Quotas of users, clients and addresses. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::client_quota_record::{ClientQuotaRecord, EntityData};
use ottla_protocol::{ApiError, ErrorCode};
use ottla_types::{Sort as _, SortedMap, SortedSet};

use super::command::{AlterQuota, Answer};
use super::machine::{ControllerMachine, Written, check_size};
use crate::cluster::records::MetadataRecord;
use crate::cluster::{QuotaEntity, Security};

/// The types of entities that can have quotas.
pub const QUOTA_ENTITY_TYPES: [&str; 3] = [USER, CLIENT_ID, IP];
/// A user.
pub const USER: &str = "user";
/// A client id.
pub const CLIENT_ID: &str = "client-id";
/// A client's IP address.
pub const IP: &str = "ip";

/// The key of a quota and, for whole numbers, its maximum.
type Key = (&'static str, Option<(f64, &'static str)>);

const OF_USERS_AND_CLIENTS: [Key; 4] = [
    ("producer_byte_rate", Some((9_223_372_036_854_775_807.0, "a LONG"))),
    ("consumer_byte_rate", Some((9_223_372_036_854_775_807.0, "a LONG"))),
    ("controller_mutation_rate", None),
    ("request_percentage", None),
];
const OF_ADDRESSES: [Key; 1] = [("connection_creation_rate", Some((2_147_483_647.0, "an INT")))];

impl ControllerMachine {
    /// Changes quotas, independently for each entity.
    pub(super) fn alter_quotas(
        &mut self,
        alterations: &[AlterQuota],
        validate_only: bool,
    ) -> Result<Written, ApiError> {
        let mut records = Vec::new();
        let mut seen = SortedSet::new();
        let alter = |alteration: &AlterQuota| {
            let keys: SortedSet<_> = alteration.changes.iter().map(|(key, _)| key).collect();
            let repeats_key = keys.len() < alteration.changes.len();
            if !seen.insert(alteration.entity.clone()) || repeats_key {
                return refuse(format!("Ignoring duplicate entity {}", text(&alteration.entity)));
            }
            records.extend(self.quota_records(alteration)?);
            Ok(())
        };
        let results = alterations.iter().map(alter).collect();
        check_size(&records)?;
        if validate_only {
            records.clear();
        }
        Ok(Written::atomic(records, Answer::Each(results)))
    }

    /// The records that change an entity's quotas; none for values that stay the same.
    fn quota_records(&self, alteration: &AlterQuota) -> Result<Vec<MetadataRecord>, ApiError> {
        let entity = &alteration.entity;
        let keys = allowed_keys(entity, alteration.is_host_known)?;
        let mut records = Vec::new();
        for (key, value) in &alteration.changes {
            let current = self.image.security.client_quotas.get(&(entity.clone(), key.clone()));
            let (value, remove) = match value {
                None if current.is_none() => continue,
                None => (0.0, true),
                Some(value) => {
                    check_value(keys, key, *value)?;
                    if current.is_some_and(|current| current.to_bits() == value.to_bits()) {
                        continue;
                    }
                    (*value, false)
                }
            };
            let part = |(kind, name): (&Arc<str>, &Option<Arc<str>>)| EntityData {
                entity_type: kind.into(),
                entity_name: name.as_ref().map(Into::into),
                ..Default::default()
            };
            let entity = entity.iter().map(part).collect();
            let key = key.into();
            let record = ClientQuotaRecord { entity, key, value, remove, ..Default::default() };
            records.push(record.into());
        }
        Ok(records)
    }
}

fn refuse<T>(text: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(ErrorCode::InvalidRequest, text))
}

/// The entity in the form that Java prints.
fn text(entity: &QuotaEntity) -> String {
    let name = |(kind, name): (&Arc<str>, &Option<Arc<str>>)| {
        format!("{kind}={}", name.as_deref().unwrap_or("null"))
    };
    let parts: Vec<_> = entity.iter().map(name).collect();
    format!("ClientQuotaEntity(entries={{{}}})", parts.join(", "))
}

/// The keys that an entity of these types can have.
fn allowed_keys(entity: &QuotaEntity, is_host_known: bool) -> Result<&'static [Key], ApiError> {
    if entity.is_empty() {
        return refuse("Invalid empty client quota entity");
    }
    for (kind, name) in entity {
        if !QUOTA_ENTITY_TYPES.contains(&&**kind) {
            return refuse(format!("Unhandled client quota entity type: {kind}"));
        }
        if name.as_ref().is_some_and(|name| name.is_empty()) {
            return refuse(format!("Empty {kind} not supported"));
        }
    }
    let Some(address) = entity.get(IP) else { return Ok(&OF_USERS_AND_CLIENTS) };
    if entity.len() > 1 {
        // Kafka's message lacks the space, too.
        return refuse(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or \
             ClientId",
        );
    }
    match address {
        Some(address) if !is_host_known => {
            refuse(format!("{address} is not a valid IP or resolvable host."))
        }
        _ => Ok(&OF_ADDRESSES),
    }
}

fn check_value(keys: &[Key], key: &str, value: f64) -> Result<(), ApiError> {
    let Some((_, whole)) = keys.iter().find(|(name, _)| *name == key) else {
        return refuse(format!("Invalid configuration key {key}"));
    };
    if value <= 0.0 {
        return refuse(format!("Quota {key} must be greater than 0"));
    }
    match whole {
        Some((largest, kind)) if value > *largest => {
            refuse(format!("Proposed value for {key} is too large for {kind}."))
        }
        Some(_) if (value % 1.0).abs() > 1e-6 => {
            refuse(format!("{key} cannot be a fractional value."))
        }
        _ => Ok(()),
    }
}

/// A filter for one type of entity (KIP-546).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuotaMatch {
    /// The entity with this name, or for `None` the default entity.
    Exact(Option<String>),
    /// All entities, including the default one.
    Any,
}

/// The quotas of all entities that match. `strict` excludes entities that also have other types.
pub fn matching_quotas(
    security: &Security,
    filter: &SortedMap<String, QuotaMatch>,
    strict: bool,
) -> SortedMap<QuotaEntity, Vec<(Arc<str>, f64)>> {
    let mut found = SortedMap::<_, Vec<_>>::new();
    for ((entity, key), value) in security.client_quotas.iter() {
        let fits = filter.iter().all(|(kind, wanted)| match (entity.get(kind.as_str()), wanted) {
            (None, _) => false,
            (Some(_), QuotaMatch::Any) => true,
            (Some(name), QuotaMatch::Exact(wanted)) => name.as_deref() == wanted.as_deref(),
        });
        if fits && (!strict || entity.len() == filter.len()) {
            found.entry(entity.clone()).or_default().push((key.clone(), *value));
        }
    }
    let place = |key: &str| OF_USERS_AND_CLIENTS.iter().position(|(name, _)| *name == key);
    found.values_mut().for_each(|values| values.order_by_key(|(key, _)| place(key)));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_listed_in_kafkas_order() {
        let mut security = Security::default();
        let user = QuotaEntity::from([(Arc::from(USER), Some(Arc::from("u")))]);
        for (key, _) in OF_USERS_AND_CLIENTS.iter().rev() {
            security.client_quotas.insert((user.clone(), Arc::from(*key)), 1.0);
        }
        let found = matching_quotas(&security, &SortedMap::new(), false);
        let keys: Vec<_> = found[&user].iter().map(|(key, _)| &**key).collect();
        let order = [
            "producer_byte_rate",
            "consumer_byte_rate",
            "controller_mutation_rate",
            "request_percentage",
        ];
        assert_eq!(keys, order);
    }
}
