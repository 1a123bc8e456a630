//! The format of log lines: that of Kafka, or JSON.

use std::fmt;

use ottla_system::sys::clock::wall_now;
use ottla_types::{Date, Timestamp};
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::loggers::{logger_of, target_of};

/// The loggers that explain what clients do wrong. The first word of their lines is a label.
pub const FINDINGS: [&str; 2] = ["hints", "refusals"];

/// An object with `timestamp`, `level`, the fields of the event, and `target`.
pub struct JsonLine;

impl<S, N> FormatEvent<S, N> for JsonLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Date { year, month, day, hour, minute, second, millis } = Date::of(wall_now());
        let time =
            format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{millis:03}Z");
        let level = level_name(*event.metadata().level());
        let mut fields = JsonFields(String::new());
        event.record(&mut fields);
        fields.add("target", target_of(event.metadata().target()).into());
        writeln!(writer, r#"{{"timestamp":"{time}","level":"{level}"{}}}"#, fields.0)
    }
}

/// Members of a JSON object, each with a comma before it.
struct JsonFields(String);

impl JsonFields {
    fn add(&mut self, name: &str, value: Value) {
        self.0 += &format!(",{}:{value}", Value::from(name));
    }
}

impl Visit for JsonFields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), format!("{value:?}").into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field.name(), value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field.name(), value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field.name(), value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field.name(), value.into());
    }
}

/// `[date] LEVEL message (logger)`
pub struct KafkaLine;

impl<S, N> FormatEvent<S, N> for KafkaLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        write!(writer, "{} {} ", time_text(wall_now()), level_name(*event.metadata().level()))?;
        context.field_format().format_fields(writer.by_ref(), event)?;
        writeln!(writer, " ({})", logger_of(event.metadata().target()))
    }
}

fn time_text(time: Timestamp) -> String {
    let Date { year, month, day, hour, minute, second, millis } = Date::of(time);
    format!("[{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02},{millis:03}]")
}

/// True for a `KafkaLine` of that time or later with a warning, an error, a hint or a refusal.
pub fn is_for_report(line: &str, since: Timestamp) -> bool {
    let since = time_text(since.clamp(Timestamp(0), wall_now()));
    let Some((time, rest)) = line.split_at_checked(since.len()) else { return false };
    let level = rest.split(' ').nth(1).unwrap_or_default();
    let logger = rest.strip_suffix(')').and_then(|it| it.rsplit_once(" (")).map_or("", |it| it.1);
    time >= &*since && (matches!(level, "WARN" | "ERROR") || FINDINGS.contains(&logger))
}

/// The name of a level in log4j.
fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "ERROR",
        Level::WARN => "WARN",
        Level::INFO => "INFO",
        Level::DEBUG => "DEBUG",
        Level::TRACE => "TRACE",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_line_has_typed_fields_and_the_target_of_one_crate() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let log = tracing_subscriber::fmt().event_format(JsonLine);
        tracing::subscriber::with_default(log.with_writer(file.reopen().unwrap()).finish(), || {
            let name = "a\"b";
            tracing::warn!(target: "ottla_storage::log::read", name, size = -1, ok = true, "x\n{}", 1);
        });
        let line = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(
            line.split_once("Z\",").unwrap().1.trim_end(),
            r#""level":"WARN","message":"x\n1","name":"a\"b","size":-1,"ok":true,"target":"ottla::log::read"}"#
        );
        assert!(serde_json::from_str::<Value>(&line).unwrap()["timestamp"].is_string());
    }
}
