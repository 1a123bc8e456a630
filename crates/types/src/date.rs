//! The calendar, for log lines and the tools. `[P]`

use crate::Timestamp;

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
