//! A holder for tests, who has a public file and can sign.
#![allow(clippy::unwrap_used)]

use quorum::HolderSigningKey;
use zeroize::Zeroizing;

use crate::holder::HolderPublic;

pub(crate) struct Person {
    public: HolderPublic,
    pub(crate) key: HolderSigningKey,
}

impl Person {
    pub(crate) fn called(name: &str) -> Self {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut()).unwrap();
        let key = HolderSigningKey::from_seed(seed);
        let recipient = age::x25519::Identity::generate().to_public().into();
        let public = HolderPublic::signed(name.parse().unwrap(), recipient, &key);
        Self { public, key }
    }

    pub(crate) fn public(&self) -> &HolderPublic {
        &self.public
    }
}
