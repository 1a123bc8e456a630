//! Quotas of users, clients and addresses, for `kafka-configs`.

use ottla_client::Client;
use ottla_operations::plan::Mode;
use ottla_operations::quotas::{self, ENTITY_TYPES, Entity, Quotas};
use ottla_types::SortedMap;

use crate::{Console, Failure};

/// Keys of quotas for users and clients.
const OF_CLIENTS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
/// The key of quotas for addresses.
const OF_ADDRESSES: [&str; 1] = ["connection_creation_rate"];

/// Returns Kafka's name of a type of entity.
fn entity_type(kind: &str) -> &'static str {
    match kind {
        "users" => "user",
        "clients" => "client-id",
        _ => "ip",
    }
}

/// Quotas of exactly these entities. A missing name selects all entities of its type, an empty one
/// the defaults.
fn quotas(client: &mut Client, kinds: &[String], names: &[String]) -> Result<Vec<Quotas>, Failure> {
    if names.len() > kinds.len() {
        return Err(Failure::message("More entity names specified than entity types"));
    }
    let names = names.iter().map(|name| Some(name.as_str())).chain(std::iter::repeat(None));
    let filter = Vec::from_iter(kinds.iter().map(|kind| entity_type(kind)).zip(names));
    Ok(quotas::describe(client, &filter)?)
}

/// Prints the quotas, with one line for each entity.
pub fn describe(
    client: &mut Client,
    kinds: &[String],
    names: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for (entity, limits) in quotas(client, kinds, names)? {
        let entities = entity.parts().map(|(kind, name)| {
            let kind = if kind == "user" { "user-principal" } else { kind };
            match name {
                "" => format!("the default {kind}"),
                _ => format!("{kind} '{name}'"),
            }
        });
        let entities: Vec<_> = entities.collect();
        let values = limits.iter().map(|(key, limit)| format!("{key}={}", number(*limit)));
        let values: Vec<_> = values.collect();
        writeln!(
            console.out,
            "Quota configs for {} are {}",
            entities.join(", "),
            values.join(", ")
        )?;
    }
    Ok(())
}

/// Sets and deletes quotas of one entity.
pub fn alter(
    client: &mut Client,
    kinds: &[String],
    names: &[String],
    added: &SortedMap<String, String>,
    deleted: &[String],
) -> Result<(), Failure> {
    let is_address = kinds.iter().any(|kind| kind == "ips");
    let known: &[&str] = if is_address { &OF_ADDRESSES } else { &OF_CLIENTS };
    let unknown: Vec<_> =
        added.keys().chain(deleted).filter(|key| !known.contains(&key.as_str())).collect();
    if let Some(key) = unknown.first() {
        let (what, kind) = match is_address {
            true => ("connection quota", "ips"),
            false if kinds.iter().any(|kind| kind == "clients") => ("quota", "clients"),
            false => ("quota and SCRAM credential", "users"),
        };
        return Err(Failure::Message(format!(
            "Only {what} configs can be added for '{kind}' using --bootstrap-server. Unexpected \
             config names: {key}"
        )));
    }
    let before = quotas(client, kinds, names)?;
    let is_set = |key: &&String| {
        before.first().is_some_and(|(_, limits)| limits.iter().any(|(set, _)| set == *key))
    };
    let missing: Vec<_> = deleted.iter().filter(|key| !is_set(key)).map(String::as_str).collect();
    if !missing.is_empty() {
        return Err(Failure::Message(format!("Invalid config(s): {}", missing.join(","))));
    }
    let mut changes = Vec::new();
    for (key, text) in added {
        let value = text.parse().map_err(|_| {
            Failure::Message(format!("Cannot parse quota configuration value for {key}: {text}"))
        })?;
        changes.push((key.as_str(), Some(value)));
    }
    changes.extend(deleted.iter().map(|key| (key.as_str(), None)));
    let name_of = |wanted| {
        let named = kinds.iter().zip(names).find(|(kind, _)| entity_type(kind) == wanted);
        named.map(|(_, name)| name.clone())
    };
    Ok(quotas::alter(client, &Entity(ENTITY_TYPES.map(name_of)), &changes, Mode::Run)?)
}

/// Formats a number like Java: always with a fraction, and with an exponent since 10^7.
fn number(value: f64) -> String {
    if value != 0.0 && !(1e-3..1e7).contains(&value.abs()) {
        let text = format!("{value:E}");
        return match text.split_once('E') {
            Some((digits, exponent)) if !digits.contains('.') => format!("{digits}.0E{exponent}"),
            _ => text,
        };
    }
    format!("{value:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_look_as_in_java() {
        let shown = [1000.0, 0.5, 1e7, 12_345_678.0, 1e-4].map(number);
        assert_eq!(shown, ["1000.0", "0.5", "1.0E7", "1.2345678E7", "1.0E-4"]);
    }
}
