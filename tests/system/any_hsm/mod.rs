//! One suite for every HSM. `packaging/scripts/hsms.sh` runs the tests that are ignored here.

mod largest;
mod life;
mod losses;
mod makers;
mod owners;
mod pin_pad;
mod pins;
mod refusals;
mod rig;
mod sockets;
mod whole_path;
