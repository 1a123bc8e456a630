//! The format of log lines: that of Kafka, or JSON.

use std::fmt;

use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::loggers::{logger_of, path_in_broker};
use crate::sys::clock::wall_now;
use crate::types::Timestamp;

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
        // The target does not tell which crate has the module.
        let target = event.metadata().target();
        let target = path_in_broker(target).map_or(target.into(), |path| format!("ottla::{path}"));
        fields.add("target", target.into());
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
        let Date { year, month, day, hour, minute, second, millis } = Date::of(wall_now());
        write!(
            writer,
            "[{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02},{millis:03}] {} ",
            level_name(*event.metadata().level())
        )?;
        context.field_format().format_fields(writer.by_ref(), event)?;
        writeln!(writer, " ({})", logger_of(event.metadata().target()))
    }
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

/// A date and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Date {
    /// The year.
    pub year: i64,
    /// The month, from 1.
    pub month: i64,
    /// The day of the month, from 1.
    pub day: i64,
    /// The hour, from 0.
    pub hour: i64,
    /// The minute.
    pub minute: i64,
    /// The second.
    pub second: i64,
    /// The millisecond.
    pub millis: i64,
}

impl Date {
    /// The date in UTC. Years begin in March, so that the leap day is the last day, and are grouped
    /// in eras of 400 years, which all have the same length.
    pub fn of(time: Timestamp) -> Self {
        const DAY: i64 = 86_400_000;
        const ERA: i64 = 146_097;
        const MARCH_0000_TO_1970: i64 = 719_468;
        let (days, of_day) = (time.0.div_euclid(DAY), time.0.rem_euclid(DAY));
        let days = days + MARCH_0000_TO_1970;
        let (era, of_era) = (days.div_euclid(ERA), days.rem_euclid(ERA));
        let year_of_era = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
        let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let from_march = (5 * of_year + 2) / 153;
        let month = if from_march < 10 { from_march + 3 } else { from_march - 9 };
        Self {
            year: era * 400 + year_of_era + i64::from(month <= 2),
            month,
            day: of_year - (153 * from_march + 2) / 5 + 1,
            hour: of_day / 3_600_000,
            minute: of_day / 60_000 % 60,
            second: of_day / 1000 % 60,
            millis: of_day % 1000,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn date(millis: i64) -> String {
        let d = Date::of(Timestamp(millis));
        format!(
            "{}-{}-{} {}:{}:{},{}",
            d.year, d.month, d.day, d.hour, d.minute, d.second, d.millis
        )
    }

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

    #[test]
    fn timestamps_are_converted_to_dates() {
        assert_eq!(date(0), "1970-1-1 0:0:0,0");
        assert_eq!(date(951_782_399_999), "2000-2-28 23:59:59,999");
        assert_eq!(date(951_782_400_000), "2000-2-29 0:0:0,0");
        assert_eq!(date(951_868_800_000), "2000-3-1 0:0:0,0");
        assert_eq!(date(1_704_067_199_001), "2023-12-31 23:59:59,1");
        assert_eq!(date(1_704_067_200_000), "2024-1-1 0:0:0,0");
        assert_eq!(date(4_107_542_400_000), "2100-3-1 0:0:0,0");
    }
}
