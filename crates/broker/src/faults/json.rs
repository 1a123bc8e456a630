//! Rules, recent requests and the arguments of actions as JSON. `[P]`

use std::time::Duration;

use serde_json::{Map, Value, json};

use super::rule::unknown;
use super::{Effect, FaultError, RecentRequest, Rule, RuleStatus};

const RULE_FIELDS: [&str; 15] = [
    "api",
    "topic",
    "partition",
    "group",
    "transactional_id",
    "client_id",
    "node",
    "effect",
    "error",
    "delay_ms",
    "skip",
    "times",
    "probability",
    "seed",
    "optional",
];

const EFFECTS: [&str; 6] = ["error", "error_after", "delay", "disconnect", "lose_response", "hold"];

/// An object with only known fields. One that is null counts as omitted.
pub struct Fields(Map<String, Value>);

impl Fields {
    /// An empty body counts as an empty object.
    pub fn parse(body: &[u8], known: &[&str]) -> Result<Self, FaultError> {
        let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
        let mut fields: Map<String, Value> = serde_json::from_slice(body).map_err(|error| {
            FaultError::Invalid(format!("The body must be a JSON object: {error}."))
        })?;
        if let Some(name) = fields.keys().find(|name| !known.contains(&name.as_str())) {
            let reason = unknown("There is no field", name, known.iter().copied());
            return Err(FaultError::Invalid(reason));
        }
        fields.retain(|_, value| !value.is_null());
        Ok(Self(fields))
    }

    fn get<'a, T>(
        &'a self,
        name: &str,
        kind: &str,
        read: fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, FaultError> {
        let invalid = || FaultError::Invalid(format!("{name} must be {kind}."));
        self.0.get(name).map(|value| read(value).ok_or_else(invalid)).transpose()
    }

    pub fn text(&self, name: &str) -> Result<Option<&str>, FaultError> {
        self.get(name, "a string", Value::as_str)
    }

    pub fn required_text(&self, name: &str) -> Result<&str, FaultError> {
        self.text(name)?.ok_or_else(|| missing(name))
    }

    /// False if it is missing.
    pub fn flag(&self, name: &str) -> Result<bool, FaultError> {
        Ok(self.get(name, "true or false", Value::as_bool)?.unwrap_or(false))
    }

    /// An API or an error, which can also be given by its number.
    fn name(&self, name: &str) -> Result<String, FaultError> {
        let read =
            |it: &Value| it.as_str().map(str::to_owned).or_else(|| Some(it.as_i64()?.to_string()));
        self.get(name, "a string or an integer", read)?.ok_or_else(|| missing(name))
    }

    /// The number of a partition or node.
    pub fn index(&self, name: &str) -> Result<Option<i32>, FaultError> {
        self.get(name, "an integer from 0 to 2147483647", |it| it.as_u64()?.try_into().ok())
    }

    fn count(&self, name: &str) -> Result<Option<u64>, FaultError> {
        self.get(name, "an integer that is not negative", Value::as_u64)
    }
}

pub fn missing(name: &str) -> FaultError {
    FaultError::Invalid(format!("The field {name} is missing."))
}

/// Reads a rule. Its values are checked when it is added.
pub fn parse_rule(body: &[u8]) -> Result<Rule, FaultError> {
    let fields = Fields::parse(body, &RULE_FIELDS)?;
    let owned = |name| Ok::<_, FaultError>(fields.text(name)?.map(str::to_owned));
    let probability = fields.get("probability", "a number", Value::as_f64)?;
    let seed = fields.count("seed")?;
    if seed.is_some() && probability.is_none() {
        return Err(FaultError::Invalid("seed needs a probability.".to_owned()));
    }
    Ok(Rule {
        api: fields.name("api")?,
        effect: parse_effect(&fields)?,
        topic: owned("topic")?,
        partition: fields.index("partition")?,
        group: owned("group")?,
        transactional_id: owned("transactional_id")?,
        client_id: owned("client_id")?,
        node: fields.index("node")?,
        skip: fields.count("skip")?,
        times: fields.count("times")?,
        probability: probability.map(|probability| (probability, seed.unwrap_or(0))),
        is_optional: fields.flag("optional")?,
    })
}

fn parse_effect(fields: &Fields) -> Result<Effect, FaultError> {
    let name = fields.text("effect")?.unwrap_or_default();
    let effect = match name {
        "error" => Effect::Error(fields.name("error")?),
        "error_after" => Effect::ErrorAfter(fields.name("error")?),
        "delay" => {
            let millis = fields.count("delay_ms")?.ok_or_else(|| missing("delay_ms"))?;
            Effect::Delay(Duration::from_millis(millis))
        }
        "disconnect" => Effect::Disconnect,
        "lose_response" => Effect::LoseResponse,
        "hold" => Effect::Hold,
        _ => {
            let reason = unknown("The field effect cannot be", name, EFFECTS.into_iter());
            return Err(FaultError::Invalid(reason));
        }
    };
    for (field, owner) in [("error", "error"), ("delay_ms", "delay")] {
        if !name.starts_with(owner) && fields.0.contains_key(field) {
            return Err(FaultError::Invalid(format!(
                "The field {field} needs the effect {owner}."
            )));
        }
    }
    Ok(effect)
}

/// A rule as [`parse_rule`] reads it.
pub fn rule(rule: &Rule) -> Value {
    let (effect, error, delay) = match &rule.effect {
        Effect::Error(name) => ("error", Some(name), None),
        Effect::ErrorAfter(name) => ("error_after", Some(name), None),
        Effect::Delay(delay) => ("delay", None, u64::try_from(delay.as_millis()).ok()),
        Effect::Disconnect => ("disconnect", None, None),
        Effect::LoseResponse => ("lose_response", None, None),
        Effect::Hold => ("hold", None, None),
    };
    let (probability, seed) = rule.probability.unzip();
    let mut value = json!({
        "api": rule.api,
        "topic": rule.topic,
        "partition": rule.partition,
        "group": rule.group,
        "transactional_id": rule.transactional_id,
        "client_id": rule.client_id,
        "node": rule.node,
        "effect": effect,
        "error": error,
        "delay_ms": delay,
        "skip": rule.skip,
        "times": rule.times,
        "probability": probability,
        "seed": seed,
        "optional": rule.is_optional.then_some(true),
    });
    if let Some(fields) = value.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    value
}

pub fn status(status: &RuleStatus) -> Value {
    let mut value = rule(&status.rule);
    (value["id"], value["hits"]) = (status.id.into(), status.hits.into());
    value
}

pub fn request(request: &RecentRequest) -> Value {
    json!({
        "id": request.id,
        "time_ms": request.time_ms,
        "client_id": request.client_id,
        "address": request.address.to_string(),
        "api": request.api,
        "version": request.version,
        "topics": request.topics,
        "group": request.group,
        "member": request.member,
        "transactional_id": request.transactional_id,
        "acks": request.acks,
        "isolation_level": request.isolation_level,
        "error": request.error,
        "duration_ms": request.duration.as_micros() as f64 / 1000.0,
        "rule": request.rule,
        "responded": request.responded,
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use ottla_system::testing::fuzz::fuzz;

    use super::*;
    use crate::faults::rule_set::RuleSet;

    fn add(body: &[u8]) -> Result<Rule, FaultError> {
        let rule = parse_rule(body)?;
        RuleSet::default().add(rule.clone()).map(|_| rule)
    }

    #[test]
    fn a_refusal_says_what_is_valid() {
        let lose = r#""effect":"lose_response""#;
        for (fields, expected) in [
            (format!(r#""api":"prodcue",{lose}"#), "OffsetForLeaderEpoch, Produce, "),
            (format!(r#""api":"prodcue",{lose}"#), "Did you mean Produce?"),
            (format!(r#""api":"xyz",{lose}"#), "\"xyz\". Valid choices"),
            (
                r#""api":1,"effect":"error_after","error":"not_leader""#.into(),
                "Did you mean NOT_LEADER_OR_FOLLOWER?",
            ),
            (format!(r#""api":"Vote",{lose}"#), "Rules do not apply to the API \"Vote\""),
            (lose.to_owned(), "api is missing"),
            (
                r#""api":"Fetch""#.to_owned(),
                "delay, disconnect, error, error_after, hold, lose_response.",
            ),
            (r#""api":"Fetch","effect":"error","error":"NONE""#.into(), ", NOT_COORDINATOR, "),
            (r#""api":"Fetch","effect":"delay","delay_ms":600001"#.into(), "from 1 to 600000 ms"),
            (format!(r#""api":"Fetch",{lose},"delay_ms":1"#), "needs the effect delay"),
            (format!(r#""api":"Fetch",{lose},"count":1"#), "seed, skip, times, topic"),
            (format!(r#""api":"Fetch",{lose},"group":"g""#), "client_id, partition, topic."),
            (format!(r#""api":"Fetch",{lose},"partition":0"#), "needs a topic"),
            (format!(r#""api":"Fetch",{lose},"times":0"#), "at least 1"),
            (format!(r#""api":"Fetch",{lose},"times":"1""#), "times must be an integer"),
            (format!(r#""api":"Fetch",{lose},"probability":1.5"#), "at most 1"),
            (format!(r#""api":"Fetch",{lose},"seed":1"#), "needs a probability"),
            (format!(r#""api":"Fetch",{lose},"client_id":"broker-2-fetcher""#), "of nodes"),
            (format!(r#""api":"Fetch",{lose},"topic":"{}""#, "t".repeat(1001)), "1000 bytes"),
            ("[".to_owned(), "JSON object"),
        ] {
            let refusal = add(format!("{{{fields}}}").as_bytes()).unwrap_err().to_string();
            assert!(refusal.contains(expected), "{fields}: {refusal}");
        }
    }

    #[test]
    fn any_body_is_refused_or_gives_a_rule_that_is_written_as_it_is_read() {
        let corpus = [
            r#"{"api":"Produce","topic":"t","partition":0,"effect":"error","error":"CORRUPT_MESSAGE"}"#,
            r#"{"api":"EndTxn","transactional_id":"é\n","effect":"delay","delay_ms":100,"times":2}"#,
            r#"{"api":"Heartbeat","group":"g","effect":"disconnect","probability":0.25,"seed":18}"#,
            r#"{"api":"Fetch","client_id":"app","topic":null,"effect":"lose_response","optional":true}"#,
            r#"{"api":"all","node":2,"skip":3,"effect":"error_after","error":7}"#,
        ];
        assert!(corpus.iter().all(|body| add(body.as_bytes()).is_ok()));
        fuzz(5000, &corpus.map(Vec::from), |body| match add(body) {
            Ok(added) => assert_eq!(add(rule(&added).to_string().as_bytes()), Ok(added)),
            Err(error) => assert_matches!(error, FaultError::Invalid(_)),
        });
    }
}
