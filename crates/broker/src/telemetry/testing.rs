//! Metrics in OTLP, as clients push them.

use bytes::BufMut as _;

pub fn nested(number: u8, bytes: &[u8]) -> Vec<u8> {
    let (mut field, mut length) = (vec![number << 3 | 2], bytes.len());
    while length >= 0x80 {
        field.push(length as u8 | 0x80);
        length >>= 7;
    }
    [&field[..], &[length as u8], bytes].concat()
}

/// `MetricsData` with one point: of a gauge, or of a monotonic sum of deltas.
pub fn metric(name: &str, is_sum: bool, value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
    let mut point = vec![4 << 3 | 1];
    point.put_f64_le(value);
    for (key, value) in attributes {
        let pair = [nested(1, key.as_bytes()), nested(2, &nested(1, value.as_bytes()))];
        point.extend(nested(7, &pair.concat()));
    }
    let data = match is_sum {
        true => nested(7, &[nested(1, &point), vec![2 << 3, 1, 3 << 3, 1]].concat()),
        false => nested(5, &nested(1, &point)),
    };
    nested(1, &nested(2, &nested(2, &[nested(1, name.as_bytes()), data].concat())))
}
