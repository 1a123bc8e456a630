//! Lists, sets and removes the quotas of users, clients and addresses.

use std::fmt;

use ottla_client::{Client, ClientError, check};
use ottla_formats::units;
use ottla_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use ottla_protocol::messages::describe_client_quotas_request::{
    ComponentData, DescribeClientQuotasRequest,
};
use ottla_protocol::messages::describe_client_quotas_response::DescribeClientQuotasResponse;

use crate::change::Change;
use crate::plan::{Mode, Outcome, Plan, PlanError};
use crate::typed::{trimmed, user_name};

/// Kafka's names for the types of entities, in the order of the names in an [`Entity`].
pub const ENTITY_TYPES: [&str; 3] = ["user", "client-id", "ip"];

/// Whom a quota applies to: a user, a client id, both, or an address. An empty name stands for the default of
/// its type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entity(pub [Option<String>; 3]);

impl Entity {
    /// Returns each type that the entity has, with its name.
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let names = ENTITY_TYPES.into_iter().zip(&self.0);
        names.filter_map(|(kind, name)| Some((kind, name.as_deref()?)))
    }

    fn filter(&self) -> Vec<(&'static str, Option<&str>)> {
        self.parts().map(|(kind, name)| (kind, Some(name))).collect()
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = self.parts().map(|(kind, name)| match name {
            "" => format!("the default {kind}"),
            _ => format!("{kind} {name}"),
        });
        f.write_str(&Vec::from_iter(parts).join(" with "))
    }
}

/// An entity, with the name and the limit of each of its quotas.
pub type Quotas = (Entity, Vec<(String, f64)>);

fn describe_request(filter: &[(&str, Option<&str>)]) -> DescribeClientQuotasRequest {
    let components = filter.iter().map(|(kind, name)| {
        let (match_type, name) = match *name {
            Some("") => (1, None),
            Some(name) => (0, Some(name.into())),
            None => (2, None),
        };
        let entity_type = (*kind).into();
        ComponentData { entity_type, match_type, r#match: name, ..Default::default() }
    });
    let strict = !filter.is_empty();
    DescribeClientQuotasRequest { components: components.collect(), strict, ..Default::default() }
}

fn quotas(response: &DescribeClientQuotasResponse) -> Result<Vec<Quotas>, ClientError> {
    check(response.error_code, response.error_message.as_ref())?;
    let quotas = response.entries.iter().flatten().map(|entry| {
        let names = ENTITY_TYPES.map(|kind| {
            let part = entry.entity.iter().find(|part| *part.entity_type == *kind)?;
            Some(part.entity_name.as_deref().unwrap_or_default().to_owned())
        });
        (Entity(names), entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect())
    });
    Ok(quotas.collect())
}

/// Returns the quotas of the entities that have exactly these types, or all quotas for an empty filter. A type
/// without a name selects all of its entities.
pub fn describe(
    client: &mut Client,
    filter: &[(&str, Option<&str>)],
) -> Result<Vec<Quotas>, ClientError> {
    client.retry(|client| quotas(&client.call(&describe_request(filter))?))
}

/// Changes the quotas of one entity, and waits until the brokers show that. One without a limit is removed.
pub fn alter(
    client: &mut Client,
    entity: &Entity,
    changes: &[(&str, Option<f64>)],
    mode: Mode,
) -> Result<(), ClientError> {
    let parts = entity.parts().map(|(kind, name)| EntityData {
        entity_type: kind.into(),
        entity_name: (!name.is_empty()).then(|| name.into()),
        ..Default::default()
    });
    let ops = changes.iter().map(|(key, limit)| OpData {
        key: (*key).into(),
        value: limit.unwrap_or_default(),
        remove: limit.is_none(),
        ..Default::default()
    });
    let request = AlterClientQuotasRequest {
        entries: vec![EntryData {
            entity: parts.collect(),
            ops: ops.collect(),
            ..Default::default()
        }],
        validate_only: mode == Mode::Preview,
        ..Default::default()
    };
    client.retry(|client| {
        let results = client.call_controller(&request)?.entries;
        results.iter().try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    })?;
    if mode != Mode::Preview {
        client.wait_until_visible(&describe_request(&entity.filter()), &|response| {
            quotas(response).ok().is_none_or(|all| {
                let limits = || all.iter().flat_map(|(_, limits)| limits);
                let limit_of = |key: &str| limits().find(|it| it.0 == key).map(|it| it.1);
                changes.iter().all(|(key, limit)| limit_of(key) == *limit)
            })
        });
    }
    Ok(())
}

/// Sets or removes one quota.
#[derive(Debug)]
pub struct QuotaPlan {
    entity: Entity,
    key: String,
    limit: Option<f64>,
}

impl QuotaPlan {
    /// Takes names and a limit as a user has typed them. Without a limit the quota is removed, and the names
    /// must be exact.
    pub fn new(mut entity: Entity, key: &str, limit: Option<&str>) -> Result<Self, PlanError> {
        let limit = limit.map(|text| parse_limit(key, text)).transpose()?;
        if entity.parts().next().is_none() {
            let reason = "A quota needs a user, a client id or an IP address.";
            return Err(PlanError::Invalid(reason.into()));
        }
        for (kind, name) in ENTITY_TYPES.into_iter().zip(&mut entity.0) {
            if let Some(name) = name.as_mut().filter(|it| limit.is_some() && !it.is_empty()) {
                // An empty name would be the default.
                let is_user = kind == "user" || trimmed(name).is_empty();
                *name = if is_user { user_name(name)? } else { trimmed(name) }.to_owned();
            }
        }
        Ok(Self { entity, key: key.to_owned(), limit })
    }
}

/// Reads a number, and for a byte rate also a size such as `10 MB/s`.
fn parse_limit(key: &str, text: &str) -> Result<f64, PlanError> {
    let (text, is_of_bytes) = (trimmed(text).trim_suffix("/s"), key.ends_with("_byte_rate"));
    match text.parse::<f64>() {
        Ok(limit) if limit.is_finite() => Ok(limit),
        _ if is_of_bytes && text.eq_ignore_ascii_case("unlimited") => Ok(i64::MAX as f64),
        _ if is_of_bytes => units::size(text)
            .map(|bytes| bytes as f64)
            .map_err(|reason| PlanError::Invalid(format!("{key}: {reason}"))),
        _ => Err(PlanError::Invalid(format!("{key}: '{text}' is not a number"))),
    }
}

impl Plan for QuotaPlan {
    fn send(&self, client: &mut Client, mode: Mode) -> Result<Outcome, PlanError> {
        alter(client, &self.entity, &[(&self.key, self.limit)], mode)?;
        Ok(Outcome::of(Change::Quota(self.entity.clone(), self.key.clone(), self.limit)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_byte_rate_takes_a_size() {
        for (text, limit) in [("2.5", 2.5), (" 10 MB/s", 1e7), ("1KiB", 1024.0)] {
            assert_eq!(parse_limit("producer_byte_rate", text).unwrap(), limit);
        }
        for text in ["", "inf", "NaN", "10 MB"] {
            assert!(parse_limit("request_percentage", text).is_err(), "{text}");
        }
    }
}
