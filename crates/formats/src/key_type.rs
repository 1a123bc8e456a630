//! Converts keys between the text that people type and Java's binary numbers. `[P]`

/// How the text of a key becomes its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// The text is the key.
    String,
    /// The key has four bytes, as Java's `IntegerSerializer` writes them.
    Int,
    /// The key has eight bytes, as Java's `LongSerializer` writes them.
    Long,
}

impl KeyType {
    /// This lists all types.
    pub const ALL: [Self; 3] = [Self::String, Self::Int, Self::Long];

    /// Returns the name that users type.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Int => "int",
            Self::Long => "long",
        }
    }

    /// Returns the `key_type` of a JSON record. It differs from the names of Avro's types.
    pub fn class(self) -> &'static str {
        match self {
            Self::String => "java.lang.String",
            Self::Int => "java.lang.Integer",
            Self::Long => "java.lang.Long",
        }
    }

    /// Returns the type that a JSON record names, unless that belongs to a schema.
    pub fn of_class(class: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.class() == class)
    }

    /// Returns the type of a stored key. Four or eight bytes are a number unless they read as text.
    pub fn guess(key: &[u8]) -> Self {
        let is_text = || str::from_utf8(key).is_ok_and(|it| !it.contains(char::is_control));
        match key.len() {
            4 if !is_text() => Self::Int,
            8 if !is_text() => Self::Long,
            _ => Self::String,
        }
    }

    /// Returns the bytes of a key, or why the text is no such number.
    pub fn encode(self, text: &[u8]) -> Result<Vec<u8>, String> {
        let digits = String::from_utf8_lossy(text);
        let bytes = match self {
            Self::String => Ok(text.into()),
            Self::Int => digits.parse().map(|number: i32| number.to_be_bytes().into()),
            Self::Long => digits.parse().map(|number: i64| number.to_be_bytes().into()),
        };
        bytes
            .map_err(|_| format!("the key {digits:.100?} is no number of the type {}", self.name()))
    }

    /// Returns the number in a stored key, or `None` if the key has another size.
    pub fn decode(self, key: &[u8]) -> Option<i64> {
        match self {
            Self::String => None,
            Self::Int => Some(i32::from_be_bytes(key.try_into().ok()?).into()),
            Self::Long => Some(i64::from_be_bytes(key.try_into().ok()?)),
        }
    }
}

/// Returns true if a stored key is the binary form of the number in `text`.
pub fn is_number(key: &[u8], text: &[u8]) -> bool {
    let number = KeyType::ALL.into_iter().find_map(|it| it.decode(key));
    number.is_some_and(|number| number.to_string().as_bytes() == text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_the_bytes_of_javas_serializers() {
        assert_eq!(KeyType::Int.encode(b"-2").unwrap(), [255, 255, 255, 254]);
        assert_eq!(KeyType::Long.encode(b"256").unwrap(), [0, 0, 0, 0, 0, 0, 1, 0]);
        assert!(KeyType::Int.encode(b"2147483648").is_err() && KeyType::Long.encode(b"").is_err());
        let large = KeyType::Long.encode(b"1790000000000123456").unwrap();
        assert!(is_number(&large, b"1790000000000123456") && !is_number(&large, b"42"));
        assert_eq!([&large[..], b"user-123"].map(KeyType::guess), [KeyType::Long, KeyType::String]);
    }
}
