//! Each security check refuses an input that is valid but for one point. Whole ceremonies are tested in `ceremony`.
#![allow(clippy::unwrap_used)]

mod changes;
mod documents;
mod reshares;
mod role_separation;
mod sessions;
