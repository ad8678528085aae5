//! Tests the decisions with a real database, real pairings, and a clock that the test sets.
//!
//! With `DTA_TEST_DATABASE=postgres` they run on PostgreSQL, except those about the file `login.db` itself.

mod applications;
mod believing;
mod cost;
mod endings;
mod errands;
mod groups;
mod importing;
mod inviting;
mod lists;
mod moving;
mod proofs;
mod restoring;
mod rosters;
mod sharing;
mod spending;
mod tries;
mod world;
