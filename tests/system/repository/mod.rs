//! The project's own rules: what each crate may use, what a release leaves out, and what `make check` runs.

mod audit_scope;
mod boundaries;
mod cheap_keys;
mod check;
mod formats;
mod modules;
mod plurals;
mod randomness;
mod release;
mod shared_build;
mod shell;
mod source_archive;
mod threat_map;
