//! The project's own rules: what each crate may use, what a release leaves out, and what `make check` runs.

mod audit_scope;
mod cheap_keys;
mod crate_boundaries;
mod formats;
mod kubernetes;
mod offline_stick;
mod plurals;
mod randomness;
mod release;
mod shared_build;
mod shell;
mod source_archive;
mod test_selection;
mod threat_map;
mod wasm_modules;
