//! Tests the decisions with a real database, real pairings, and a clock that the test sets.
//!
//! With `DTA_TEST_DATABASE=postgres` they run on PostgreSQL, except those about the file `login.db` itself.

mod administering;
mod api_tokens;
mod app_registry;
mod applications;
mod code_after_pin;
mod concurrency;
mod console_emails;
mod cost;
mod database_tampering;
mod denials;
mod device_grant;
mod dta_groups;
mod dta_log_comparison;
mod event_floods;
mod event_log;
mod fixture;
mod flow_helpers;
mod forged_values;
mod gate;
mod help_desk;
mod importing;
mod invalidation;
mod inviting;
mod key_moves;
mod lists;
mod logouts;
mod lost_restrictions;
mod model;
mod name_validation;
mod pin_attempts;
mod pin_purposes;
mod proofs;
mod quotas;
pub(crate) mod race_control;
mod random_scenarios;
mod refreshing;
mod refusals;
mod rekeying;
mod restoring;
mod rosters;
mod scopes;
mod sessions;
mod simulated_month;
mod stolen_devices;
mod wrong_clock;
