//! Canonical JSON: the one spelling of a document that is hashed and signed.

use serde::Serialize;

/// The canonical JSON of `document`. This is RFC 8785 (JCS) for objects with ASCII keys that hold strings, integers
/// below 2^53, booleans, arrays and objects.
///
/// # Errors
/// When the document cannot be written as JSON, such as a map whose keys are not strings.
pub fn canonical_json<T: Serialize + ?Sized>(document: &T) -> Result<Vec<u8>, serde_json::Error> {
    let mut value = serde_json::to_value(document)?;
    // Sorted anyway, unless some crate in the build asks serde_json to keep the order of insertion.
    value.sort_all_objects();
    serde_json::to_vec(&value)
}
