//! Each check of a holder's tool refuses an input that is valid but for one point. Whole ceremonies are tested in
//! `ceremony`.
#![allow(clippy::unwrap_used)]

mod reshares;
mod sessions;
#[allow(dead_code, reason = "only the tests of `control` use all of it")]
#[path = "../../../operator-protocol/tests/all/site.rs"]
mod site;

use std::path::Path;

use holder::keys::sharefile::OpenedShare;
use holder::keys::{HolderSecrets, Passphrase};
use operator_protocol::holder::encrypt_and_armor;
use quorum::Share;

/// The opened key file of one of the site's people.
fn secrets(who: &str) -> HolderSecrets {
    let seed = hex::encode(site::key(who).seed().as_slice());
    let identity = site::identity(who);
    let text = format!("dta holder v1\nname {who}\nage {identity}\ned25519 {seed}\n");

    let mut recipient = age::scrypt::Recipient::new(who.to_owned().into());
    recipient.set_work_factor(2);
    let file = encrypt_and_armor(&recipient, text.as_bytes()).unwrap();

    let passphrase = Passphrase::entered(who.to_owned()).unwrap();
    HolderSecrets::from_file(Path::new(who), file.as_bytes(), &passphrase).unwrap()
}

fn opened(share: &Share) -> OpenedShare {
    OpenedShare::decode(share.encode(), Path::new("share")).unwrap()
}
