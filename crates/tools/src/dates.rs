//! Dates and durations in the formats of Kafka's tools. `[P]`

use jiff::civil::{self, DateTime};
use jiff::tz::Offset;
use ottla_formats::units;
use ottla_types::{Date, Timestamp};

/// Milliseconds since 1970 of `2026-01-31T23:59:59.999`, optionally followed by `Z`, `+02`, `+0200`
/// or `+02:00`. The default is UTC. As in Java, numbers need no leading zeros, and the last one
/// counts milliseconds.
pub fn timestamp_millis(text: &str) -> Option<i64> {
    let (date, time) = text.split_once('T')?;
    let (time, zone) = time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len()));
    let (time, millis) = time.split_once('.')?;
    let ([year, month, day], [hour, minute, second]) = (numbers(date, '-')?, numbers(time, ':')?);
    let [month, day, hour, minute, second] =
        [month, day, hour, minute, second].map(|number| i8::try_from(number).unwrap_or(-1));
    let nanos = millis.parse::<i32>().ok()?.checked_mul(1_000_000)?;
    let time = DateTime::new(year, month, day, hour, minute, second, nanos).ok()?;
    Some(offset(zone)?.to_timestamp(time).ok()?.as_millisecond())
}

fn numbers(text: &str, separator: char) -> Option<[i16; 3]> {
    let numbers: Option<Vec<i16>> = text.split(separator).map(|part| part.parse().ok()).collect();
    numbers?.try_into().ok()
}

fn offset(zone: &str) -> Option<Offset> {
    let (sign, digits) = match zone.split_at_checked(1) {
        None | Some(("Z", "")) => return Some(Offset::UTC),
        Some(("+", digits)) => (1, digits),
        Some(("-", digits)) => (-1, digits),
        Some(_) => return None,
    };
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.trim_start_matches(':') };
    let (hours, minutes) = (hours.parse::<u8>().ok()?, minutes.parse::<u8>().ok()?);
    let seconds = (i32::from(hours) * 60 + i32::from(minutes)) * 60;
    Offset::from_seconds(sign * seconds).ok().filter(|_| hours < 24 && minutes < 60)
}

/// Milliseconds since 1970 of a time as people write it: `2h30m` before `now`, a date and time with
/// its zone, a date for its midnight in UTC, or that number itself.
pub fn past_millis(text: &str, now: Timestamp) -> Result<i64, String> {
    /// In 1973. A smaller number is more likely seconds, a year, or a duration without its unit.
    const MIN_MILLIS: i64 = 100_000_000_000;
    const EXPECTED: &str = "expected a duration such as 10m or 7d, a date, a time with its zone \
        such as 2026-01-31T12:00Z, or milliseconds (not seconds) since 1970";
    let millis = if let Ok(millis @ (0 | MIN_MILLIS..)) = text.parse() {
        millis
    } else if let Ok(time) = text.parse::<jiff::Timestamp>() {
        time.as_millisecond()
    } else if let Ok(date) = civil::Date::strptime("%Y-%m-%d", text)
        // A year of two digits would be in the first century.
        && date.year() >= 1970
        && let Ok(midnight) = Offset::UTC.to_timestamp(date.into())
    {
        midnight.as_millisecond()
    } else if text.starts_with(|c: char| c.is_ascii_digit() || c == 'P')
        && text.ends_with(char::is_alphabetic)
        && !text.contains('-')
    {
        now.0.saturating_sub(units::whole_millis(units::duration(text.trim_end_matches(" ago"))?))
    } else {
        return Err(EXPECTED.to_owned());
    };
    // Negative times have other meanings in ListOffsets.
    Ok(millis.max(0))
}

/// A format of Java's SimpleDateFormat: letters and how many of them, or text.
#[derive(Debug)]
pub struct DateFormat(Vec<(char, usize)>);

impl DateFormat {
    /// Reads a pattern such as `yyyy-MM-dd HH:mm:ss:SSS`.
    pub fn new(pattern: &str) -> Result<Self, String> {
        let mut parts = Vec::<(char, usize)>::new();
        let mut is_quoted = false;
        for c in pattern.chars() {
            match c {
                '\'' => is_quoted = !is_quoted,
                c if is_quoted || !c.is_ascii_alphabetic() => parts.push((c, 0)),
                c if !"yMdHmsS".contains(c) => {
                    return Err(format!("Illegal pattern character '{c}'"));
                }
                c => match parts.last_mut() {
                    Some((letter, count)) if *letter == c && *count > 0 => *count += 1,
                    _ => parts.push((c, 1)),
                },
            }
        }
        Ok(Self(parts))
    }

    /// A time in milliseconds since 1970, in UTC.
    pub fn text(&self, millis: i64) -> String {
        let date = Date::of(Timestamp(millis));
        let part = |(letter, count): &(char, usize)| {
            let number = match letter {
                _ if *count == 0 => return letter.to_string(),
                'y' if *count == 2 => date.year % 100,
                'y' => date.year,
                'M' => date.month,
                'd' => date.day,
                'H' => date.hour,
                'm' => date.minute,
                's' => date.second,
                _ => date.millis,
            };
            format!("{number:0count$}")
        };
        self.0.iter().map(part).collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::group::duration_millis;
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    #[test]
    fn times_are_read_as_kafka_reads_them() {
        for (text, millis) in [
            ("1970-01-01T00:00:00.000", 0),
            ("2026-01-01T00:06:30.000", 1_767_225_990_000),
            ("2026-1-1T0:6:30.5", 1_767_225_990_005),
            ("2026-01-01T00:06:30.000+02:00", 1_767_218_790_000),
            ("2026-01-01T00:06:30.000+02", 1_767_218_790_000),
            ("2026-01-01T00:06:30.000-0030", 1_767_227_790_000),
            ("2024-02-29T23:59:59.999Z", 1_709_251_199_999),
        ] {
            assert_eq!(timestamp_millis(text), Some(millis), "{text}");
        }
        for text in [
            "2026-01-01",
            "2026-13-01T00:00:00.000",
            "2026-02-31T00:00:00.000",
            "2026-02-29T00:00:00.000",
            "2026-01-01T24:00:00.000",
            "2026-01-01T00:00:00.123456",
            "2026-01-01T00:00:00.000+02:99",
        ] {
            assert_eq!(timestamp_millis(text), None, "{text}");
        }
    }

    #[test]
    fn times_of_people_are_not_guessed() {
        let now = 1_769_860_800_000;
        let cases = [
            ("90s", 90_000),
            ("2h30m", 9_000_000),
            ("7d", 604_800_000),
            ("1 hour ago", 3_600_000),
            ("2026-01-31T12:00Z", 0),
            ("2026-01-31 13:00+01:00", 0),
            ("2026-01-31", 43_200_000),
            ("1769860799999", 1),
            ("99999d", now),
        ];
        for (text, age) in cases {
            assert_eq!(past_millis(text, Timestamp(now)), Ok(now - age), "{text}");
        }
        for text in ["10", "-1", "1769860800", "26-01-31", "2026-01-31T12:00", "1mo", ""] {
            assert!(past_millis(text, Timestamp(now)).is_err(), "{text}");
        }
        fuzz(1000, &cases.map(|(text, _)| text.as_bytes().to_vec()), |bytes| {
            assert!(past_millis(&String::from_utf8_lossy(bytes), Timestamp(now)).unwrap_or(0) >= 0);
        });
    }

    #[test]
    fn any_text_is_a_time_or_not() {
        let corpus = [b"2026-01-01T00:06:30.000+02:00".to_vec(), b"P1DT2H3M4.5S".to_vec()];
        fuzz(2000, &corpus, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            assert!(timestamp_millis(&text).is_none() || duration_millis(&text).is_none());
        });
    }

    #[test]
    fn patterns_are_those_of_java() {
        let text = |pattern| DateFormat::new(pattern).unwrap().text(1_767_225_990_007);
        assert_eq!(text("yyyy-MM-dd HH:mm:ss:SSS"), "2026-01-01 00:06:30:007");
        assert_eq!(text("d.M.yy'T'H"), "1.1.26T0");
        assert!(DateFormat::new("yyyy-QQ").is_err());
    }
}
