//! Canonical JSON: the unique encoding of a document, used for hashing and signing.

use serde::Serialize;

/// The canonical JSON of `document`. This is RFC 8785 (JCS) for objects with ASCII keys that hold strings, integers
/// below 2^53, booleans, arrays and objects.
///
/// # Errors
/// When the document cannot be written as JSON, such as a map whose keys are not strings.
pub fn canonical_json<T: Serialize + ?Sized>(document: &T) -> Result<Vec<u8>, serde_json::Error> {
    let mut value = serde_json::to_value(document)?;
    // The keys are already sorted, unless some crate in the build makes serde_json preserve insertion order.
    value.sort_all_objects();
    serde_json::to_vec(&value)
}
