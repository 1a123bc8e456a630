//! Tells whether a topic would replace the timestamp of a copied record, or delete the record. `[P]`

use ottla_types::Timestamp;

/// A topic whose configs the user may not read is assumed to have this retention, which is Kafka's default.
const USUAL_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1000;

/// What a topic does with the timestamps of its records.
#[derive(Clone, Copy, Debug, Default)]
pub enum Timestamps {
    /// They stay, and no record expires.
    #[default]
    Kept,
    /// They are replaced by the time of the append. This has the retention, if there is one.
    Replaced(Option<i64>),
    /// Records are deleted after this many milliseconds.
    Expire(i64),
    /// The topic's configs cannot be read.
    Unknown,
}

impl Timestamps {
    /// `setting` returns the value of a topic config, if it can be read.
    pub fn from_configs<'v>(setting: &dyn Fn(&str) -> Option<&'v str>) -> Self {
        let retention = setting("retention.ms").and_then(|it| it.parse().ok());
        let deletes = setting("cleanup.policy").is_none_or(|it| it.contains("delete"));
        match retention.filter(|millis| deletes && *millis >= 0) {
            millis if setting("message.timestamp.type") == Some("LogAppendTime") => {
                Self::Replaced(millis)
            }
            Some(millis) => Self::Expire(millis),
            None if deletes && retention.is_none() => Self::Unknown,
            None => Self::Kept,
        }
    }

    /// Returns why the topic would not keep a record with this timestamp as it is.
    pub fn problem(self, timestamp: Timestamp, now: Timestamp) -> Option<String> {
        let is_older = |millis: i64| (0..now.0.saturating_sub(millis)).contains(&timestamp.0);
        match self {
            Self::Replaced(_) => {
                Some("the topic replaces timestamps, because it uses LogAppendTime".into())
            }
            Self::Expire(millis) if is_older(millis) => Some(format!(
                "the record is older than the topic's retention.ms={millis}, so the broker would delete it"
            )),
            Self::Unknown if is_older(USUAL_RETENTION_MS) => Some(
                "the record is more than seven days old, and the topic's retention.ms cannot be \
                 read, so the broker might delete it"
                    .into(),
            ),
            _ => None,
        }
    }
}

/// A topic accepts timestamps that are at most so many milliseconds before and after the broker's time.
#[derive(Clone, Copy)]
pub struct AcceptedTimes([i64; 2]);

impl AcceptedTimes {
    const CONFIGS: [&str; 2] =
        ["message.timestamp.before.max.ms", "message.timestamp.after.max.ms"];

    /// `setting` returns the value of a topic config, if it can be read.
    pub fn from_configs<'v>(setting: &dyn Fn(&str) -> Option<&'v str>) -> Self {
        Self(
            Self::CONFIGS
                .map(|name| setting(name).and_then(|it| it.parse().ok()).unwrap_or(i64::MAX)),
        )
    }

    /// Returns the config that makes a broker refuse this timestamp, with its value. A missing one is negative.
    #[inline]
    pub fn exceeded_by(self, timestamp: Timestamp, now: Timestamp) -> Option<String> {
        let index = usize::from(timestamp > now);
        (timestamp.0 >= 0 && timestamp.0.abs_diff(now.0) > self.0[index].unsigned_abs())
            .then(|| format!("{}={}", Self::CONFIGS[index], self.0[index]))
    }
}
