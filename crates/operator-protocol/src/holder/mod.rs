//! Holders as others know them: a name, a recipient for their shares, and a key that signs for them.
//!
//! All three are in the public file `NAME.holder.pub` ([`HolderPublic`]), which goes into plans.

mod name;
#[cfg(feature = "texts")]
mod public;
mod recipient;

pub use name::{BadName, HolderName};
#[cfg(feature = "texts")]
pub use public::{HolderPublic, HolderPublicError, LONGEST_PUBLIC_FILE};
pub use recipient::{
    ARMOR_BEGINS, BadRecipient, PLAIN, ShareRecipient, encrypt_and_armor, plugin_name,
};
