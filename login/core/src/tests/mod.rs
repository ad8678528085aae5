//! Tests the decisions with a real `login.db`, real pairings, and a clock that the test sets.

mod believing;
mod endings;
mod groups;
mod inviting;
mod lists;
mod proofs;
mod restoring;
mod spending;
mod tries;
mod world;
