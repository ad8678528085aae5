//! A holder for tests, who has a public file and can sign.

use quorum::HolderSigningKey;
use zeroize::Zeroizing;

use crate::holder::{HolderPublicKeys, x25519};

pub(crate) struct TestHolder {
    public: HolderPublicKeys,
    pub(crate) key: HolderSigningKey,
}

impl TestHolder {
    pub(crate) fn named(name: &str) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut()).unwrap();
        let key = HolderSigningKey::from_seed(seed);
        let recipient = x25519::generate().to_public().into();
        let public = HolderPublicKeys::self_signed(name.parse().unwrap(), recipient, &key);
        Self { public, key }
    }

    pub(crate) fn public(&self) -> &HolderPublicKeys {
        &self.public
    }
}
