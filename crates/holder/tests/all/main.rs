//! Each check of a holder's tool refuses an input that is valid but for one point. Whole ceremonies are tested in
//! `ceremony`.
#![allow(clippy::unwrap_used)]

mod reshares;
mod sessions;

use std::path::Path;

use holder::keys::sharefile::DecryptedShare;
use holder::keys::{HolderSecrets, Passphrase};
use operator_protocol::holder::encrypt_and_armor;
use operator_protocol::testing;
use quorum::HolderShare;

/// The opened key file of one of the instance's people.
fn secrets(who: &str) -> HolderSecrets {
    let seed = hex::encode(testing::key(who).seed().as_slice());
    let identity = testing::identity(who);
    let text = format!("dta holder v1\nname {who}\nage {identity}\ned25519 {seed}\n");

    let mut recipient = age::scrypt::Recipient::new(who.to_owned().into());
    recipient.set_work_factor(2);
    let file = encrypt_and_armor(&recipient, text.as_bytes()).unwrap();

    let passphrase = Passphrase::existing(who.to_owned()).unwrap();
    HolderSecrets::from_file(Path::new(who), file.as_bytes(), &passphrase).unwrap()
}

fn opened(share: &HolderShare) -> DecryptedShare {
    DecryptedShare::decode(share.encode(), Path::new("share")).unwrap()
}
