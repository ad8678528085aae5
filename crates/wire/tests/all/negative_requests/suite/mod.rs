//! Builds the suite's requests for any D-TA: the one in the vectors, or a live one in `tests/system`.

pub(crate) mod cases;
mod content;
mod coverage;
pub(crate) mod draft;
mod forgeries;
pub(crate) mod later;
mod shape;
