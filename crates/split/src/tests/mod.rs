#![allow(clippy::unwrap_used)]

mod checks;
mod fixture;
mod lifecycle;
mod model;
mod stolen_key;
