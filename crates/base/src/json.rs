//! Canonical JSON: the unique encoding of a document that is hashed or signed. Also serde for types that are written
//! as strings.

use serde::Serialize;

/// Serialises with sorted members and no white space. This matches RFC 8785 for objects with ASCII keys that hold
/// strings, integers below 2^53, booleans, arrays and objects.
///
/// # Errors
/// When the document cannot be written as JSON, such as a map whose keys are not strings.
pub fn try_canonical<T: Serialize + ?Sized>(document: &T) -> Result<Vec<u8>, serde_json::Error> {
    let mut value = serde_json::to_value(document)?;
    // serde_json already sorts keys, unless a crate in the build makes it keep insertion order. A customer's program
    // may do that.
    value.sort_all_objects();
    serde_json::to_vec(&value)
}

/// [`try_canonical`] for this project's own types, which always serialise.
pub fn canonical<T: Serialize + ?Sized>(document: &T) -> Vec<u8> {
    try_canonical(document).expect("our documents have string keys")
}

/// Implements serde through `Display` and `FromStr`.
#[macro_export]
macro_rules! string_serde {
    ($name:ident) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <String as serde::Deserialize>::deserialize(deserializer)?
                    .parse()
                    .map_err(serde::de::Error::custom)
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_sorted_and_nothing_is_spaced() {
        #[derive(Serialize)]
        struct Unsorted {
            b: u8,
            a: &'static str,
        }
        assert_eq!(canonical(&Unsorted { b: 1, a: "x" }), br#"{"a":"x","b":1}"#);
    }
}
