//! The API as an OpenAPI 3.1 document. `docs/openapi.json` is written by hand. The tests beside this file and
//! `tests/system/api/openapi.rs` check it against the code.

/// The path at which the proxy serves the document.
pub(crate) const OPENAPI_PATH: &str = "/v1/openapi.json";

pub(crate) const OPENAPI: &str =
    include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/openapi.json"));

#[cfg(test)]
mod tests;
