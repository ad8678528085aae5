//! The files of a verifier on SQLite, whose D-TA is never asked.

use std::fs;
use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use login::id_tokens::{IdTokenKey, JwtAlgorithm};
use mpin::MasterSecret;
use wire::keys::{SignatureAlgorithm, SigningKey};

/// Writes `verifier.toml` and the files that it names into `directory`, and returns its path.
pub(super) fn write_verifier_files(directory: &Path) -> PathBuf {
    let write = |name: &str, content: &[u8]| {
        files::create(&directory.join(name), content, FileVisibility::Secret).unwrap();
    };
    let new_key = || SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let master: MasterSecret = MasterSecret::from_be_bytes(&[1; 32]).unwrap();

    let customer = format!(
        "key_file = 'customer.key'\n\
         [[dta]]\nname = 'east'\nurl = 'https://east.invalid'\nauthority = '{}'\ncustomer = 'shop'\nnode_key = '{}'\n\
         [dta.keys.k1]\nsuite = 'RO'\ncommitment = '{}'\n",
        hex::encode([1; 32]),
        new_key().verifying_key().to_vkey("node").unwrap(),
        hex::encode(master.commitment().to_compressed())
    );
    let server_share = hex::encode(master.server_share().to_compressed());
    write("customer.toml", customer.as_bytes());
    write("customer.key", new_key().to_pem().unwrap().as_bytes());
    write("server-share", server_share.as_bytes());
    write(
        "id-token.pem",
        IdTokenKey::generate(JwtAlgorithm::Rs256).as_bytes(),
    );

    let verifier = "issuer = 'https://login.invalid'\nportal_socket = 'portal.sock'\noperator_socket = 'operator.sock'\n\
                    state_dir = 'state'\ncustomer = 'customer.toml'\nserver_share = 'server-share'\n\
                    id_token_keys = ['id-token.pem']\n";
    write("verifier.toml", verifier.as_bytes());
    fs::create_dir(directory.join("state")).unwrap();
    directory.join("verifier.toml")
}
