//! Builds the suite's requests for any D-TA: the one in the vectors, or a live one in `tests/system`.

pub mod appended_cases;
pub mod cases;
mod content;
mod coverage;
pub mod draft;
mod forgeries;
mod malformed_fields;
