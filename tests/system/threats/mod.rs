//! Attackers of docs/design/threat-model.md. Each test holds what a row grants, and tries what the row denies.
//! tests/README.md lists the tests of every row.

mod callers;
mod former_hsms;
mod log;
mod stolen_files;
