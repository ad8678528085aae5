//! One suite for every HSM. `scripts/hsms.sh` runs the tests that are ignored here.

mod life;
mod refusals;
mod rig;
mod whole_path;
