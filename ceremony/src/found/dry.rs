//! The dry pass: tries every step with a throw-away secret, before a real one exists.
//!
//! The pass creates the keys on the token, encrypts the shares to the holders, writes them to the medium, and opens
//! both locks once. Anything that only a holder could decrypt is also encrypted to a throw-away key and decrypted with
//! that. Afterwards the pass destroys the keys on the token and removes the files.

use std::path::Path;

use base::error::Context;
use base::{Exit, Result, files};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::TokenInfo;
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{Plan, PlannedHolder};
use quorum::{SetKind, ShareIndex};
use state::{KHsm, SealContext, SealingKey, wrap_k_hsm};

use super::draft::{Dealing, ManifestDraft};
use super::outputs::{CANNOT_WRITE, cannot};
use super::prepare::Token;
use super::run::{Ceremony, no_such_share, of_own_process, reopen};
use super::steps;
use crate::keys::hand_over::{CANNOT_WRITE_SHARE, not_read_back};
use crate::keys::{HolderSecrets, sharefile};
use crate::terminal::{Echo, Turn};

/// An upper bound on the size of a share file, in bytes.
const LONGEST_SHARE_FILE: u64 = 64 * 1024;

impl Ceremony<'_> {
    pub(crate) fn dry_pass(&mut self, info: &TokenInfo) -> Result {
        self.pass_dry(info)
            .map_err(of_own_process)
            .context("the dry pass failed; no real keys or shares were created")
    }

    fn pass_dry(&mut self, info: &TokenInfo) -> Result {
        let stand_ins = stand_ins(self.init.plan)?;
        let plan = self.with_stand_ins(&stand_ins);
        let dealing = Dealing::deal(&plan.unlock, plan.further(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.make_keys(set_id, info)?;
        self.done(steps::dry_deal(self.init.plan));

        let k_hsm = KHsm::random()?;
        let facts = self.facts(&set_id, &token, &k_hsm);
        let mut draft = dealing.into_genesis(facts)?;
        self.try_medium(&mut draft, &stand_ins)?;
        self.done(steps::dry_shares(self.init.plan));

        let context = SealContext::of_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;
        let k_hsm = reopen(self.init.hsm, &wrap, &context, draft.manifest())?;
        let founded = self.finish(draft, &token.node)?;
        SealingKey::derive(&k_hsm, &founded.secret.k_quorum(&set_id), context)?;

        self.destroy(&token)?;
        self.done(steps::dry_open(self.init.plan));
        Ok(())
    }

    /// The plan with the throw-away keys in place of the holders'.
    fn with_stand_ins(&self, stand_ins: &[StandIn<'_>]) -> Plan {
        let mut plan = self.init.plan.clone();
        let of = |kind| {
            let mine = stand_ins.iter().filter(move |it| it.kind == kind);
            mine.map(|it| PlannedHolder::of(it.key.public())).collect()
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
    fn try_medium(&self, draft: &mut ManifestDraft, stand_ins: &[StandIn<'_>]) -> Result {
        let medium = tempfile::Builder::new()
            .prefix(".dta-dry-")
            .tempdir_in(self.init.out_dir)
            .map_err(cannot("make", self.init.out_dir))?;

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
            files::forget_cached(&path);
            let opened = sharefile::open(&path, &stand_in.key)
                .map_err(|error| not_read_back(index, error))?;

            let agreed = Turn::Scripted(Echo::Nowhere).take(&stand_in.key, &offer)?;
            draft.confirm((kind, index), opened, &agreed)?;
        }

        medium.close().map_err(cannot("remove", self.init.out_dir))
    }

    fn destroy(&mut self, token: &Token) -> Result {
        for label in [token.node.node.as_str(), token.key.key_label.as_str()] {
            self.init.hsm.destroy_key(label)?;
            self.leftovers.forget_key(label);
        }
        Ok(())
    }
}

/// A throw-away key that stands in for a holder's key.
struct StandIn<'p> {
    kind: SetKind,
    index: ShareIndex,
    holder: &'p PlannedHolder,
    key: HolderSecrets,
}

/// A throw-away key for each holder of each set, in the order of the sets and their rosters.
fn stand_ins(plan: &Plan) -> Result<Vec<StandIn<'_>>> {
    let mut stand_ins = Vec::new();
    for (kind, set) in plan.sets() {
        for (index, holder) in set.threshold.indexes().zip(&set.holders) {
            stand_ins.push(StandIn {
                kind,
                index,
                holder,
                key: stand_in(&holder.name)?,
            });
        }
    }
    Ok(stand_ins)
}

pub(crate) fn stand_in(name: &HolderName) -> Result<HolderSecrets> {
    HolderSecrets::generate(name)
        .context("cannot generate a throw-away key for the dry pass")
        .with_exit(Exit::Failed)
}

/// Checks that a share can be read from its medium. Only its holder could open it.
fn reread(path: &Path) -> Result {
    files::forget_cached(path);
    files::read(path, LONGEST_SHARE_FILE)
        .map(drop)
        .context(CANNOT_WRITE)
}
