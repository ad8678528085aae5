//! Tests the decisions with a real `login.db`, real pairings, and a clock that the test sets.

mod inviting;
mod lists;
mod tries;
mod world;
