//! Tests of this crate as a whole.

mod command_line;
mod long_run;
mod reference;
mod reload;
mod remedies;
mod sample;
