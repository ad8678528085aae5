//! Holders with shares, for the tests of their files.

use std::path::{Path, PathBuf};

use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use quorum::{AuthorityId, Epoch, Holder, HolderShare, QuorumSecret, SetId, Threshold, split};

use crate::keys::{HolderSecrets, sharefile};

pub(crate) struct HoldersWithShares {
    pub(crate) holders: Vec<HolderSecrets>,
    pub(crate) shares: Vec<HolderShare>,
}

impl HoldersWithShares {
    pub(crate) fn new(m: u8, n: u8) -> Self {
        let generate =
            |number| HolderSecrets::generate(&format!("holder-{number}").parse().unwrap());
        let holders = Vec::from_iter((1..=n).map(|number| generate(number).unwrap()));

        let rng = &mut UnwrapErr(SysRng);
        let threshold = Threshold::new(m, n).unwrap();
        let set_id = SetId::random(rng);
        let (values, _) = split(&QuorumSecret::random(rng), threshold, rng);
        let share = |(value, holder): (_, &HolderSecrets)| HolderShare {
            genesis: AuthorityId::from_bytes([1; 32]),
            set_id,
            epoch: Epoch::GENESIS,
            threshold,
            holder: holder.name().to_name(),
            value,
        };
        let shares = values.into_iter().zip(&holders).map(share).collect();

        Self { holders, shares }
    }

    pub(crate) fn roster(&self) -> Vec<Holder> {
        let slot = |(share, key): (&HolderShare, &HolderSecrets)| Holder {
            index: share.index(),
            name: share.holder.clone(),
            sign_key: key.public().sign_key,
            recipient: key.public().recipient.to_recipient(),
        };
        self.shares.iter().zip(&self.holders).map(slot).collect()
    }

    /// Writes the share file of holder `number` into `dir`.
    pub(crate) fn write_share(&self, dir: &Path, number: u8) -> PathBuf {
        let at = usize::from(number) - 1;
        sharefile::write(
            dir,
            1,
            &self.shares[at],
            &self.holders[at].public().recipient,
        )
        .unwrap()
    }
}
