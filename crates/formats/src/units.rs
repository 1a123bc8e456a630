//! Reads durations and sizes as people type them, such as `7d`, `1h 30m` or `1GiB`. `[P]`
//!
//! The commands, seed folders and the web UI share this grammar. A value is one or more amounts, each
//! with a unit, and their sum counts. An amount can have a fraction. Spaces and case do not matter,
//! except that `M` alone could be a month. Every error is a message for the user.

use std::time::Duration;

use ottla_config::group::duration_millis;
use ottla_config::{Scope, Type, table};

const SECOND: u64 = 1000;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;
/// Kafka's settings and timestamps have 64 bits with a sign.
const LARGEST: u64 = i64::MAX.unsigned_abs();
/// Sums are kept in billionths of the smallest unit, so that fractions stay exact.
const FRACTION_DIGITS: usize = 9;
const ONE: u128 = 1_000_000_000;

/// A kind of quantity.
struct Measure {
    name: &'static str,
    smallest_unit: &'static str,
    examples: &'static str,
    /// Each unit as a multiple of the smallest one, with its spellings.
    units: &'static [(u64, &'static [&'static str])],
}

const DURATION: Measure = Measure {
    name: "duration",
    smallest_unit: "milliseconds",
    examples: "500ms, 10s, 2h30m or 7d",
    units: &[
        (1, &["ms", "millisecond", "milliseconds"]),
        (SECOND, &["s", "sec", "secs", "second", "seconds"]),
        (MINUTE, &["m", "min", "mins", "minute", "minutes"]),
        (HOUR, &["h", "hr", "hrs", "hour", "hours"]),
        (DAY, &["d", "day", "days"]),
        (7 * DAY, &["w", "week", "weeks"]),
    ],
};

const SIZE: Measure = Measure {
    name: "size",
    smallest_unit: "bytes",
    examples: "500MB or 1GiB",
    units: &[
        (1, &["b", "byte", "bytes"]),
        (1000, &["kb"]),
        (1_000_000, &["mb"]),
        (1_000_000_000, &["gb"]),
        (1_000_000_000_000, &["tb"]),
        (1 << 10, &["kib"]),
        (1 << 20, &["mib"]),
        (1 << 30, &["gib"]),
        (1 << 40, &["tib"]),
    ],
};

/// Reads a duration such as `10s`, `2h30m`, `1.5 days` or ISO 8601's `PT1H`. Only 0 needs no unit.
pub fn duration(text: &str) -> Result<Duration, String> {
    let text = text.trim();
    match billionths(text) {
        Some(1..) => {
            Err(format!("'{text}' could be seconds or milliseconds. Write {text}s or {text}ms"))
        }
        _ => millis(text, 1).map(Duration::from_millis),
    }
}

/// Reads a [`duration`] for an option in which a bare number counts seconds.
pub fn duration_or_seconds(text: &str) -> Result<Duration, String> {
    millis(text, SECOND).map(Duration::from_millis)
}

/// Reads a [`duration`] for an option in which a bare number counts milliseconds.
pub fn duration_or_millis(text: &str) -> Result<Duration, String> {
    millis(text, 1).map(Duration::from_millis)
}

/// Returns a duration as Kafka counts it. Every duration that this module has read fits.
pub fn whole_millis(duration: Duration) -> i64 {
    duration.as_millis().try_into().unwrap_or(i64::MAX)
}

/// Reads a number of bytes, such as `4096`, `500MB` or `1GiB`.
pub fn size(text: &str) -> Result<u64, String> {
    SIZE.read(text.trim(), 1)
}

/// Returns the value that Kafka expects for a topic's or broker's setting: `604800000` for
/// `retention.ms=7d`. The end of the key tells its unit. `unlimited` and `forever` become -1 for a
/// retention, and the largest number elsewhere.
///
/// The values of other settings, plain numbers, and text that does not begin with a digit stay as they
/// are, for the broker to check.
pub fn setting_value(key: &str, text: &str) -> Result<String, String> {
    let (measure, base, base_name) = match key.rsplit_once('.').map(|(_, ending)| ending) {
        Some("bytes") => (&SIZE, 1, "bytes"),
        Some("size") if key.ends_with(".buffer.size") => (&SIZE, 1, "bytes"),
        Some("ms") => (&DURATION, 1, "milliseconds"),
        Some("secs" | "seconds") => (&DURATION, SECOND, "seconds"),
        Some("minutes") => (&DURATION, MINUTE, "minutes"),
        Some("hours") => (&DURATION, HOUR, "hours"),
        _ => return Ok(text.to_owned()),
    };
    let value = text.trim();
    if ["unlimited", "forever"].iter().any(|word| value.eq_ignore_ascii_case(word)) {
        let name = key.trim_start_matches("log.").trim_start_matches("local.");
        return Ok(match name.starts_with("retention.") {
            true => "-1".to_owned(),
            false => largest_value(key).to_string(),
        });
    }
    if !value.starts_with(|c: char| c.is_ascii_digit()) || value.chars().all(is_of_amount) {
        return Ok(text.to_owned());
    }
    let total = measure.read(value, base).map_err(|reason| format!("{key}: {reason}"))?;
    let largest = largest_value(key);
    if total % base != 0 {
        Err(format!("{key}: '{value}' is not a whole number of {base_name}"))
    } else if total / base > largest {
        Err(format!("{key} can be at most {largest}, and '{value}' is {}", total / base))
    } else {
        Ok((total / base).to_string())
    }
}

fn largest_value(key: &str) -> u64 {
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let key = of_listener.map_or(key, |(_, key)| key);
    let definition = table().get(Scope::Topic, key).or_else(|| table().get(Scope::Broker, key));
    match definition.map(|definition| definition.kind) {
        Some(Type::Int) => i32::MAX.unsigned_abs().into(),
        Some(Type::Short) => i16::MAX.unsigned_abs().into(),
        _ => LARGEST,
    }
}

fn millis(text: &str, bare_unit: u64) -> Result<u64, String> {
    let text = text.trim();
    let iso_8601 = duration_millis(text).and_then(|millis| u64::try_from(millis).ok());
    iso_8601.map_or_else(|| DURATION.read(text, bare_unit), Ok)
}

fn is_of_amount(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

/// Reads an amount such as `12` or `1.5`. One that is too large becomes the largest number.
fn billionths(amount: &str) -> Option<u128> {
    let (whole, fraction) = amount.split_once('.').unwrap_or((amount, "0"));
    let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|c| c.is_ascii_digit());
    let is_valid = is_number(whole) && is_number(fraction) && fraction.len() <= FRACTION_DIGITS;
    is_valid.then(|| format!("{whole}{fraction:0<FRACTION_DIGITS$}").parse().unwrap_or(u128::MAX))
}

/// Splits off the characters at the start that `belongs` accepts, and the spaces after them.
fn take(text: &str, belongs: fn(char) -> bool) -> (&str, &str) {
    let (start, rest) = text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()));
    (start, rest.trim_start())
}

impl Measure {
    /// Returns the value in the smallest unit. A number without a unit counts `bare_unit`.
    fn read(&self, text: &str, bare_unit: u64) -> Result<u64, String> {
        let total = match billionths(text) {
            Some(amount) => amount.saturating_mul(bare_unit.into()),
            None => self.sum(text)?,
        };
        match u64::try_from(total / ONE) {
            Ok(whole @ ..=LARGEST) if total % ONE == 0 => Ok(whole),
            Ok(..=LARGEST) => {
                Err(format!("'{text}' is not a whole number of {}", self.smallest_unit))
            }
            _ => Err(format!("'{text}' is too large")),
        }
    }

    fn sum(&self, text: &str) -> Result<u128, String> {
        let invalid = || format!("'{text}' is not a {} such as {}", self.name, self.examples);
        let (mut total, mut rest) = (0_u128, text);
        loop {
            let (amount, after_amount) = take(rest, is_of_amount);
            let (unit, after_unit) = take(after_amount, char::is_alphabetic);
            let count = billionths(amount).ok_or_else(invalid)?;
            if let Some(readings) = self.readings(amount, unit) {
                return Err(format!("'{text}' could be {readings}"));
            }
            let is_spelled = |spelling: &&str| unit.eq_ignore_ascii_case(spelling);
            let found = self.units.iter().find(|(_, spellings)| spellings.iter().any(is_spelled));
            let (factor, _) = found.ok_or_else(invalid)?;
            total = total.saturating_add(count.saturating_mul((*factor).into()));
            rest = after_unit;
            if rest.is_empty() {
                return Ok(total);
            }
        }
    }

    /// Returns both readings of a unit that programs disagree about.
    fn readings(&self, amount: &str, unit: &str) -> Option<String> {
        let is_size = self.name == SIZE.name;
        match unit.to_ascii_uppercase().as_str() {
            prefix @ ("K" | "M" | "G" | "T") if is_size => Some(format!(
                "{amount}{prefix}B, in powers of 1000, or {amount}{prefix}iB, in powers of 1024"
            )),
            _ if is_size => None,
            _ if unit == "M" => Some(format!("minutes or months. Write {amount}m, or use days")),
            "MO" | "MONTH" | "MONTHS" => {
                Some("months of 30 or of 31 days. Use days, as in 30d".into())
            }
            "Y" | "YEAR" | "YEARS" => {
                Some("years of 365 or of 366 days. Use days, as in 365d".into())
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_system::sys::random::Random;
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    #[test]
    fn durations_have_a_unit_unless_the_option_has_its_own() {
        for (text, millis) in [
            ("0", 0),
            ("500ms", 500),
            ("2h30m", 9_000_000),
            (" 1 Hour 30 mins ", 5_400_000),
            ("1.5s", 1500),
            ("2w", 1_209_600_000),
            ("PT1M", 60_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "s", "-1s", "-PT1S", "1h 30", "1,5s", "1.s", ".5s", "0.5ms", "1GB", "9e9d"]
        {
            assert!(duration(text).is_err() && duration_or_seconds(text).is_err(), "{text}");
        }
        assert_eq!(duration_or_seconds("2"), duration("2s"));
        assert_eq!(duration_or_millis("2"), duration("2ms"));
        assert_eq!(duration_or_millis("2s"), duration("2s"));
    }

    #[test]
    fn an_ambiguous_unit_gets_both_readings() {
        for (error, readings) in [
            (duration("10").unwrap_err(), ["10s", "10ms"]),
            (duration("1M").unwrap_err(), ["minutes", "months"]),
            (duration("1 month").unwrap_err(), ["30", "31"]),
            (size("2g").unwrap_err(), ["2GB", "2GiB"]),
            (setting_value("retention.bytes", "5M").unwrap_err(), ["5MB", "5MiB"]),
        ] {
            assert!(readings.iter().all(|reading| error.contains(reading)), "{error}");
        }
    }

    #[test]
    fn settings_become_the_numbers_of_kafka() {
        for (key, text, value) in [
            ("retention.ms", "7d", "604800000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "forever", "-1"),
            ("retention.bytes", "1GiB", "1073741824"),
            ("retention.bytes", "1.5 GB", "1500000000"),
            ("log.retention.hours", "7 days", "168"),
            ("segment.bytes", "unlimited", "2147483647"),
            ("flush.ms", "Unlimited", "9223372036854775807"),
            ("flush.messages", "7d", "7d"),
            ("segment.ms", "soon", "soon"),
        ] {
            assert_eq!(setting_value(key, text).as_deref(), Ok(value), "{key}={text}");
        }
        for (key, text, reason) in [
            ("retention.ms", "1GiB", "not a duration"),
            ("retention.bytes", "7d", "not a size"),
            ("log.retention.hours", "90m", "whole number of hours"),
            ("segment.bytes", "2GiB", "at most 2147483647"),
            ("retention.ms", "99999999999999999999999999999999999999999d", "too large"),
        ] {
            let error = setting_value(key, text).unwrap_err();
            assert!(error.starts_with(key) && error.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_value_is_the_sum_of_its_parts_in_any_spelling() {
        let random = Random::from_seed(128);
        let below = |limit: usize| random.below(limit as u64) as usize;
        for measure in [&DURATION, &SIZE].repeat(1000) {
            let (mut text, mut total) = (String::new(), 0);
            for _ in 0..=below(3) {
                let (factor, spellings) = measure.units[below(measure.units.len())];
                let (amount, space) = (below(100_000) as u64, " ".repeat(below(2)));
                let half = if factor > 1 && below(2) == 0 { ".5" } else { "" };
                text +=
                    &format!("{amount}{half}{space}{}{space}", spellings[below(spellings.len())]);
                total += amount * factor + if half.is_empty() { 0 } else { factor / 2 };
            }
            assert_eq!(measure.read(text.trim(), 1), Ok(total), "{text}");
        }
    }

    #[test]
    fn any_text_is_a_number_or_an_error_or_stays_as_it_is() {
        let corpus = ["1h 30.5m", "1.5GiB", "P1DT2H", "9223372036854775807ms", "forever"];
        fuzz(3000, &corpus.map(Vec::from), |bytes| {
            let text = String::from_utf8_lossy(bytes);
            assert!(duration(&text).is_err() || duration(&text) == duration_or_seconds(&text));
            for key in ["retention.ms", "segment.bytes", "log.retention.hours"] {
                let Ok(value) = setting_value(key, &text) else { continue };
                assert!(value == text || value.parse::<i64>().is_ok(), "{key}={text}");
                assert_eq!(setting_value(key, &value), Ok(value));
            }
        });
    }
}
