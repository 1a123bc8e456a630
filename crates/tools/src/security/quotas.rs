//! Quotas of users, clients and addresses, for `kafka-configs`.

use ottla_client::{Client, ClientError, check};
use ottla_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use ottla_protocol::messages::alter_client_quotas_response::AlterClientQuotasResponse;
use ottla_protocol::messages::describe_client_quotas_request::{
    ComponentData, DescribeClientQuotasRequest,
};
use ottla_protocol::messages::describe_client_quotas_response::{
    DescribeClientQuotasResponse, EntryData as Described,
};
use ottla_types::SortedMap;

use crate::{Console, Failure};

/// Keys of quotas for users and clients.
const OF_CLIENTS: [&str; 4] =
    ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
/// The key of quotas for addresses.
const OF_ADDRESSES: [&str; 1] = ["connection_creation_rate"];

/// Kafka's name of a type of entity, and the tool's name of one entity.
fn entity(kind: &str) -> (&'static str, &'static str) {
    match kind {
        "users" => ("user", "user-principal"),
        "clients" => ("client-id", "client-id"),
        _ => ("ip", "ip"),
    }
}

/// Quotas of exactly these entities. A missing name selects all entities of its type, an empty one
/// the defaults.
fn quotas(
    client: &mut Client,
    kinds: &[String],
    names: &[String],
) -> Result<Vec<Described>, Failure> {
    if names.len() > kinds.len() {
        return Err(Failure::message("More entity names specified than entity types"));
    }
    let request = describe_request(kinds, names);
    let answer = client.retry(|client| {
        let answer: DescribeClientQuotasResponse = client.call(&request)?;
        check(answer.error_code, answer.error_message.as_ref())?;
        Ok(answer)
    })?;
    Ok(answer.entries.unwrap_or_default())
}

fn describe_request(kinds: &[String], names: &[String]) -> DescribeClientQuotasRequest {
    let components = kinds.iter().enumerate().map(|(index, kind)| {
        let (match_type, name) = match names.get(index) {
            Some(name) if !name.is_empty() => (0, Some(name.as_str().into())),
            Some(_) => (1, None),
            None => (2, None),
        };
        ComponentData {
            entity_type: entity(kind).0.into(),
            match_type,
            r#match: name,
            ..Default::default()
        }
    });
    DescribeClientQuotasRequest {
        components: components.collect(),
        strict: true,
        ..Default::default()
    }
}

/// Prints the quotas, with one line for each entity.
pub fn describe(
    client: &mut Client,
    kinds: &[String],
    names: &[String],
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    for entry in quotas(client, kinds, names)? {
        let entities = ["users", "clients", "ips"].iter().filter_map(|kind| {
            let (key, one) = entity(kind);
            let part = entry.entity.iter().find(|part| &*part.entity_type == key)?;
            Some(match part.entity_name.as_deref() {
                None | Some("") => format!("the default {one}"),
                Some(name) => format!("{one} '{name}'"),
            })
        });
        let entities: Vec<_> = entities.collect();
        let values = entry.values.iter().map(|one| format!("{}={}", one.key, number(one.value)));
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
        before.first().is_some_and(|entry| entry.values.iter().any(|one| *one.key == ***key))
    };
    let missing: Vec<_> = deleted.iter().filter(|key| !is_set(key)).map(String::as_str).collect();
    if !missing.is_empty() {
        return Err(Failure::Message(format!("Invalid config(s): {}", missing.join(","))));
    }
    let mut ops = Vec::new();
    for (key, text) in added {
        let value = text.parse().map_err(|_| {
            Failure::Message(format!("Cannot parse quota configuration value for {key}: {text}"))
        })?;
        ops.push(OpData { key: key.as_str().into(), value, ..Default::default() });
    }
    ops.extend(deleted.iter().map(|key| OpData {
        key: key.as_str().into(),
        remove: true,
        ..Default::default()
    }));
    let entity = kinds.iter().zip(names).map(|(kind, name)| EntityData {
        entity_type: entity(kind).0.into(),
        entity_name: (!name.is_empty()).then(|| name.as_str().into()),
        ..Default::default()
    });
    let entry = EntryData { entity: entity.collect(), ops, ..Default::default() };
    let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
    client.retry(|client| -> Result<(), ClientError> {
        let answer: AlterClientQuotasResponse = client.call_controller(&request)?;
        let mut results = answer.entries.iter();
        results.try_for_each(|result| check(result.error_code, result.error_message.as_ref()))
    })?;
    client.wait_until_visible(&describe_request(kinds, names), &|response| {
        let mut changes = request.entries.iter().flat_map(|entry| &entry.ops);
        response.error_code != 0 || changes.all(|change| shows(response, change))
    });
    Ok(())
}

/// True if the described quotas of an entity include a change.
fn shows(response: &DescribeClientQuotasResponse, change: &OpData) -> bool {
    let mut quotas = response.entries.iter().flatten().flat_map(|entry| &entry.values);
    let value = quotas.find(|quota| quota.key == change.key).map(|quota| quota.value);
    value == (!change.remove).then_some(change.value)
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
