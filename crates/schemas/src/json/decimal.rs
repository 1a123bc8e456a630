//! The exact value of a JSON number. `[P]`

use std::cmp::Ordering;
use std::fmt;

/// `digits` × 10^`exponent`. Prints as Java's `BigDecimal`.
#[derive(Clone, Debug)]
pub struct Decimal {
    pub is_negative: bool,
    /// Without leading zeros, so empty for zero.
    pub digits: String,
    pub exponent: i64,
}

impl Decimal {
    /// `number` has JSON's syntax. Exponents saturate far beyond those of any program's numbers.
    pub fn new(number: &str) -> Self {
        let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat().trim_start_matches(['-', '0']).to_owned();
        let extreme = if exponent.starts_with('-') { i32::MIN } else { i32::MAX };
        let exponent = i64::from(exponent.parse().unwrap_or(extreme)) - fraction.len() as i64;
        Self { is_negative: number.starts_with('-') && !digits.is_empty(), digits, exponent }
    }

    /// Without trailing zeros, so that equal values print alike.
    pub fn reduced(number: &str) -> Self {
        let mut this = Self::new(number);
        let length = this.digits.trim_end_matches('0').len();
        this.exponent = if length == 0 { 0 } else { this.whole_digits() - length as i64 };
        this.digits.truncate(length);
        this
    }

    /// Digits before the point; zero or less for a value below one.
    pub fn whole_digits(&self) -> i64 {
        self.digits.len() as i64 + self.exponent
    }

    /// For reduced numbers.
    pub fn is_integer(&self) -> bool {
        self.exponent >= 0
    }

    /// For reduced numbers.
    pub fn compare(&self, other: &Self) -> Ordering {
        let [a, b] = [self, other].map(|n| (!n.digits.is_empty(), n.whole_digits(), &n.digits));
        let by_size = if self.is_negative { b.cmp(&a) } else { a.cmp(&b) };
        other.is_negative.cmp(&self.is_negative).then(by_size)
    }

    /// For reduced numbers. A divisor of more than 37 digits divides only zero and its own digits.
    pub fn is_multiple_of(&self, divisor: &Self) -> bool {
        let Ok(zeros) = usize::try_from(self.exponent - divisor.exponent) else {
            return self.digits.is_empty();
        };
        let (Ok(modulus), ..=37) = (divisor.digits.parse::<u128>(), divisor.digits.len()) else {
            return self.digits.is_empty() || self.digits == divisor.digits;
        };
        // The modulus has fewer than 128 factors 2 or 5, so further zeros change nothing.
        let digits = self.digits.bytes().chain(std::iter::repeat_n(b'0', zeros.min(128)));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit - b'0')) % modulus) == 0
    }

    /// Without an exponent, which the caller knows to be small.
    pub fn plain(&self) -> String {
        let sign = if self.is_negative { "-" } else { "" };
        let places = self.exponent.unsigned_abs() as usize;
        if self.exponent >= 0 {
            return format!("{sign}{:0>1}{}", self.digits, "0".repeat(places));
        }
        let digits = format!("{:0>1$}", self.digits, places + 1);
        let (whole, fraction) = digits.split_at(digits.len() - places);
        format!("{sign}{whole}.{fraction}")
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, rest) = self.digits.split_at_checked(1).unwrap_or(("0", ""));
        let power = self.exponent + rest.len() as i64;
        if self.exponent <= 0 && power >= -6 {
            return f.write_str(&self.plain());
        }
        let sign = if self.is_negative { "-" } else { "" };
        let point = if rest.is_empty() { "" } else { "." };
        write!(f, "{sign}{first}{point}{rest}E{power:+}")
    }
}
