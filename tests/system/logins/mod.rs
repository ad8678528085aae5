//! The login service, with two D-TAs behind it. `packaging/scripts/relying-parties.sh` runs the tests that are ignored here.

mod apis;
mod app_apply;
mod applications;
mod containers;
mod database;
mod degraded;
mod device_lifecycle;
mod events;
mod group;
mod guarantees;
mod integrations;
mod machines;
mod miracl;
mod misconfigured_verifier;
mod oidc;
mod permit_expiry;
mod process;
mod refusals;
mod rollbacks;
mod rotation;
mod secret_files;
mod stolen_key;
mod third_party;
mod unlisted_proxy;
mod user_import;
