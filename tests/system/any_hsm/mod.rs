//! One suite for every HSM. `packaging/scripts/hsms.sh` runs the tests that are ignored here.

mod end_to_end;
mod largest_transcript;
mod losses;
mod pin_pad;
mod pins;
mod refusals;
mod rig;
mod sockets;
mod token_lifecycle;
mod token_ownership;
mod vendor_quirks;
