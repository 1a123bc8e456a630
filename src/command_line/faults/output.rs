//! The tables of `ottla faults`. `[P]`

use ottla_tools::table::{Column, lines};
use ottla_types::text::is_unsafe;
use ottla_types::{Date, Timestamp};
use serde_json::Value;

/// The fields of a rule that have no column of their own.
const CONDITIONS: [&str; 10] = [
    "topic",
    "partition",
    "group",
    "transactional_id",
    "client_id",
    "node",
    "skip",
    "times",
    "probability",
    "seed",
];

/// Text without control characters: a client's id must not move the cursor or begin a line.
pub fn printable(text: &str) -> String {
    let escape = |c: char| if is_unsafe(c) { c.escape_default().to_string() } else { c.into() };
    text.chars().map(escape).collect()
}

fn cell(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => printable(text),
        Value::Array(all) if !all.is_empty() => Vec::from_iter(all.iter().map(cell)).join(","),
        Value::Number(number) => number.to_string(),
        _ => "-".to_owned(),
    }
}

fn table<const N: usize>(
    columns: [(&'static str, usize); N],
    rows: Vec<[String; N]>,
) -> Vec<String> {
    let columns =
        columns.map(|(name, width)| Column::growing(name).at_least(width.max(name.len())));
    lines(columns, rows).iter().map(|line| line.trim_end().to_owned()).collect()
}

pub fn rules(rules: &[Value]) -> Vec<String> {
    let row = |rule: &Value| {
        let effect = match (rule["error"].as_str(), rule["delay_ms"].as_u64()) {
            (Some(error), _) if rule["effect"] == "error_after" => format!("fail-after {error}"),
            (Some(error), _) => format!("fail {error}"),
            (_, Some(delay)) => format!("delay {delay}"),
            _ => cell(&rule["effect"]).replace('_', "-"),
        };
        let given = CONDITIONS.iter().filter(|name| !rule[name].is_null());
        let conditions = Vec::from_iter(given.map(|name| format!("{name}={}", cell(&rule[name]))));
        [cell(&rule["id"]), cell(&rule["hits"]), cell(&rule["api"]), effect, conditions.join(" ")]
    };
    let columns = ["ID", "HITS", "API", "EFFECT", "WHEN"].map(|name| (name, 0));
    table(columns, rules.iter().map(row).collect())
}

pub fn nodes(nodes: &[Value]) -> Vec<String> {
    let row =
        |node: &Value| ["id", "state", "address", "http", "pid", "log"].map(|it| cell(&node[it]));
    let columns = ["ID", "STATE", "ADDRESS", "HTTP", "PID", "LOG"].map(|name| (name, 0));
    table(columns, nodes.iter().map(row).collect())
}

/// The columns are wide enough for usual values, so that lines which are printed later fit them.
pub fn requests<'v>(requests: impl Iterator<Item = &'v Value>) -> Vec<String> {
    let row = |request: &Value| {
        let Date { hour, minute, second, millis, .. } =
            Date::of(Timestamp(request["time_ms"].as_i64().unwrap_or_default()));
        let result = match (request["error"].as_str(), request["responded"] == false) {
            (Some(error), true) => format!("{error} (not sent)"),
            (None, true) => "(no response)".to_owned(),
            (error, false) => error.unwrap_or("ok").to_owned(),
        };
        [
            format!("{hour:02}:{minute:02}:{second:02}.{millis:03}"),
            cell(&request["node"]),
            cell(&request["client_id"]),
            format!("{} v{}", cell(&request["api"]), request["version"]),
            format!("{:.1}", request["duration_ms"].as_f64().unwrap_or_default()),
            cell(&request["rule"]),
            result,
            cell(&request["group"]),
            cell(&request["topics"]),
        ]
    };
    let columns = [
        ("TIME", 12),
        ("NODE", 0),
        ("CLIENT", 20),
        ("API", 20),
        ("MS", 7),
        ("RULE", 0),
        ("RESULT", 22),
        ("GROUP", 10),
        ("TOPICS", 0),
    ];
    table(columns, requests.map(row).collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_client_id_cannot_control_the_terminal() {
        let request = json!({"time_ms": 3_723_004, "client_id": "a\u{1b}[2J\nb", "api": "Produce",
            "version": 9, "topics": ["x", "y"], "duration_ms": 0.26, "rule": 2, "responded": false});
        let lines = requests([&request].into_iter());
        let words = Vec::from_iter(lines[1].split_whitespace()).join(" ");
        assert_eq!(words, r"01:02:03.004 - a\u{1b}[2J\nb Produce v9 0.3 2 (no response) - x,y");
    }
}
