//! The dry pass: tries every step with a throw-away secret, before a real one exists.
//!
//! The pass creates the keys on the token, encrypts the shares to the holders, writes them to the medium, and opens
//! both locks once. Anything that only a holder could decrypt is also encrypted to a throw-away key and decrypted with
//! that. Afterwards the pass destroys the keys on the token and removes the files.

use std::path::Path;

use base::error::ErrorContext;
use base::{ExitKind, Result, files};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::HsmTokenInfo;
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{CeremonyPlan, PlannedHolder};
use quorum::{SetKind, ShareIndex};
use state::{HsmSecret, SealContext, SealingKey, wrap_k_hsm};

use super::manifest_draft::{GenesisDealing, ManifestDraft};
use super::outputs::{CANNOT_WRITE, directory_error};
use super::prepare::NewTokenKeys;
use super::run::{InitCeremony, no_such_share, verify_wrap, with_child_hsm_remedy};
use super::steps;
use crate::keys::share_copy::{CANNOT_WRITE_SHARE, read_back_error};
use crate::keys::{HolderSecrets, sharefile};
use crate::terminal::{EchoTarget, HolderTurn};

/// An upper bound on the size of a share file, in bytes.
const MAX_SHARE_FILE_LEN: u64 = 64 * 1024;

impl InitCeremony<'_> {
    pub(crate) fn dry_pass(&mut self, info: &HsmTokenInfo) -> Result {
        self.run_dry_steps(info)
            .map_err(with_child_hsm_remedy)
            .context("the dry run failed; no real keys or shares were created")
    }

    fn run_dry_steps(&mut self, info: &HsmTokenInfo) -> Result {
        let stand_ins = stand_ins(self.init.plan)?;
        let plan = self.with_stand_ins(&stand_ins);
        let dealing =
            GenesisDealing::deal(&plan.unlock, plan.additional_sets(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.create_keys(set_id, info)?;
        self.record_step(steps::dry_deal(self.init.plan));

        let k_hsm = HsmSecret::random()?;
        let facts = self.genesis_parameters(&set_id, &token, &k_hsm);
        let mut draft = dealing.into_genesis(facts)?;
        self.test_medium(&mut draft, &stand_ins)?;
        self.record_step(steps::dry_shares(self.init.plan));

        let context = SealContext::from_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;
        let k_hsm = verify_wrap(self.init.hsm, &wrap, &context, draft.manifest())?;
        let initialised = self.finish(draft, &token.node)?;
        SealingKey::derive(&k_hsm, &initialised.secret.k_quorum(&set_id), context)?;

        self.destroy_keys(&token)?;
        self.record_step(steps::dry_open(self.init.plan));
        Ok(())
    }

    /// The plan with the throw-away keys in place of the holders'.
    fn with_stand_ins(&self, stand_ins: &[ThrowawayHolder<'_>]) -> CeremonyPlan {
        let mut plan = self.init.plan.clone();
        let of = |kind| {
            let mine = stand_ins.iter().filter(move |it| it.kind == kind);
            mine.map(|it| PlannedHolder::from_public(it.key.public()))
                .collect()
        };

        plan.unlock.holders = of(SetKind::Unlock);
        for (kind, set) in [
            (SetKind::Admin, &mut plan.admin),
            (SetKind::Domain, &mut plan.domain),
        ] {
            if let Some(set) = set {
                set.holders = of(kind);
            }
        }
        plan
    }

    /// Writes each share to the medium, once for its holder and once for the throw-away key, and opens the latter.
    fn test_medium(&self, draft: &mut ManifestDraft, stand_ins: &[ThrowawayHolder<'_>]) -> Result {
        let medium = tempfile::Builder::new()
            .prefix(".dta-dry-")
            .tempdir_in(self.init.out_dir)
            .map_err(directory_error("make", self.init.out_dir))?;

        let offer = draft.offer()?;
        for stand_in in stand_ins {
            let kind = stand_in.kind;
            let index = stand_in.index;
            let dealt = draft.share(kind, index);
            let (share, recipient) = dealt.ok_or_else(|| no_such_share(index))?;
            let write = |copy: u8, recipient| {
                sharefile::write(medium.path(), copy, share, recipient).context(CANNOT_WRITE_SHARE)
            };

            reread(&write(1, &stand_in.holder.recipient)?)?;
            let path = write(2, recipient)?;

            // Read from the medium, not from the page cache.
            files::drop_page_cache(&path);
            let opened = sharefile::open(&path, &stand_in.key)
                .map_err(|error| read_back_error(index, error))?;

            let agreed = HolderTurn::Scripted(EchoTarget::Nowhere).take(&stand_in.key, &offer)?;
            draft.confirm((kind, index), opened, &agreed)?;
        }

        medium
            .close()
            .map_err(directory_error("remove", self.init.out_dir))
    }

    fn destroy_keys(&mut self, token: &NewTokenKeys) -> Result {
        for label in [token.node.node.as_str(), token.key.key_label.as_str()] {
            self.init.hsm.destroy_key(label)?;
            self.cleanup.forget_key(label);
        }
        Ok(())
    }
}

/// A throw-away key that stands in for a holder's key.
struct ThrowawayHolder<'p> {
    kind: SetKind,
    index: ShareIndex,
    holder: &'p PlannedHolder,
    key: HolderSecrets,
}

/// A throw-away key for each holder of each set, in the order of the sets and their rosters.
fn stand_ins(plan: &CeremonyPlan) -> Result<Vec<ThrowawayHolder<'_>>> {
    let mut stand_ins = Vec::new();
    for (kind, set) in plan.sets() {
        for (index, holder) in set.threshold.indexes().zip(&set.holders) {
            stand_ins.push(ThrowawayHolder {
                kind,
                index,
                holder,
                key: generate_throwaway_key(&holder.name)?,
            });
        }
    }
    Ok(stand_ins)
}

pub(crate) fn generate_throwaway_key(name: &HolderName) -> Result<HolderSecrets> {
    HolderSecrets::generate(name)
        .context("cannot generate a throw-away key for the dry run")
        .with_exit(ExitKind::Failed)
}

/// Checks that a share can be read from its medium. Only its holder could open it.
fn reread(path: &Path) -> Result {
    files::drop_page_cache(path);
    files::read(path, MAX_SHARE_FILE_LEN)
        .map(drop)
        .context(CANNOT_WRITE)
}
