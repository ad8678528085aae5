//! Holders as others know them: a name, a recipient for their shares, and a key that signs for them.
//!
//! All three are in the public file `NAME.holder.pub` ([`HolderPublicKeys`]), which goes into plans.

mod name;
#[cfg(feature = "texts")]
mod public_file;
mod recipient;
mod tagged_recipient;
pub mod x25519;

pub use name::{HolderName, HolderNameError};
#[cfg(feature = "texts")]
pub use public_file::{HolderPublicFileError, HolderPublicKeys, MAX_PUBLIC_FILE_LEN};
pub use recipient::{
    AGE_ARMOUR_HEADER, PLAIN_SHARE_HEADER, ShareRecipient, ShareRecipientError, encrypt_and_armor,
    plugin_name,
};
