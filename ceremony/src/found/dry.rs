//! The dry pass: tries every step with a throw-away secret, before a real one exists.
//!
//! It creates the keys on the token, seals the shares to the holders, writes them to the medium, and opens both locks
//! once. Anything that only a holder could open is also sealed to a throw-away key and opened with that. Afterwards it
//! destroys the keys on the token and removes the files.

use std::path::Path;

use base::files::{self, FileError};
use control::plan::{Plan, PlannedHolder};
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm::TokenInfo;
use quorum::{Epoch, SetKind, ShareIndex};
use state::{KHsm, SealContext, SealingKey, open_k_hsm, wrap_k_hsm};

use super::draft::{Dealing, ManifestDraft};
use super::error::InitError;
use super::prepare::Token;
use super::run::Ceremony;
use super::steps::Step;
use crate::keys::{HolderSecrets, HolderSecretsError, sharefile};

/// An upper bound on the size of a share file, in bytes.
const LONGEST_SHARE_FILE: u64 = 64 * 1024;

impl Ceremony<'_> {
    pub(crate) fn dry_pass(&mut self, info: &TokenInfo) -> Result<(), InitError> {
        self.pass_dry(info)
            .map_err(|source| InitError::DryPass(Box::new(source)))
    }

    fn pass_dry(&mut self, info: &TokenInfo) -> Result<(), InitError> {
        let stand_ins = stand_ins(self.init.plan)?;
        let plan = self.with_stand_ins(&stand_ins);
        let dealing = Dealing::deal(&plan.unlock, plan.further(), &mut UnwrapErr(SysRng));
        let set_id = dealing.set_id();
        let token = self.make_keys((set_id, Epoch::GENESIS), info)?;
        self.done(Step::DryDeal);

        let k_hsm = KHsm::random()?;
        let facts = self.facts((&set_id, Epoch::GENESIS), &token, &k_hsm);
        let mut draft = dealing.into_genesis(facts)?;
        self.try_medium(&mut draft, &stand_ins)?;
        self.done(Step::DryShares);

        let context = SealContext::of_genesis(draft.manifest());
        let wrap = wrap_k_hsm(self.init.hsm, &token.key, &context, &k_hsm)?;
        let check = draft.manifest().check_value;
        let k_hsm = open_k_hsm(self.init.hsm, &wrap, &context, &check)?;
        let founded = self.finish(draft, &token.node)?;
        SealingKey::derive(&k_hsm, &founded.secret.k_quorum(&set_id), context)?;
        self.destroy(&token)?;
        self.done(Step::DryOpen);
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
    fn try_medium(
        &self,
        draft: &mut ManifestDraft,
        stand_ins: &[StandIn<'_>],
    ) -> Result<(), InitError> {
        let medium = tempfile::Builder::new()
            .prefix(".dta-dry-")
            .tempdir_in(self.init.out_dir)
            .map_err(|source| FileError::Io {
                verb: "make",
                path: self.init.out_dir.to_owned(),
                source,
            })?;
        for stand_in in stand_ins {
            let (kind, index) = (stand_in.kind, stand_in.index);
            let dealt = draft.share(kind, index);
            let (share, recipient) = dealt.ok_or(InitError::NoSuchShare(index))?;
            reread(&sharefile::write(
                medium.path(),
                1,
                share,
                &stand_in.holder.recipient,
            )?)?;
            let path = sharefile::write(medium.path(), 2, share, recipient)?;
            files::forget_cached(&path);
            let opened =
                sharefile::open(&path, &stand_in.key).map_err(|source| InitError::ReadBack {
                    index,
                    source: Box::new(source),
                })?;
            draft.confirm((kind, index), opened, &stand_in.key)?;
        }
        medium.close().map_err(|source| {
            InitError::File(FileError::Io {
                verb: "remove",
                path: self.init.out_dir.to_owned(),
                source,
            })
        })
    }

    fn destroy(&mut self, token: &Token) -> Result<(), InitError> {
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
fn stand_ins(plan: &Plan) -> Result<Vec<StandIn<'_>>, HolderSecretsError> {
    let mut stand_ins = Vec::new();
    for (kind, set) in plan.sets() {
        for (index, holder) in set.threshold.indexes().zip(&set.holders) {
            stand_ins.push(StandIn {
                kind,
                index,
                holder,
                key: HolderSecrets::generate(&holder.name)?,
            });
        }
    }
    Ok(stand_ins)
}

/// Checks that a share can be read from its medium. Only its holder could open it.
fn reread(path: &Path) -> Result<(), FileError> {
    files::forget_cached(path);
    files::read(path, LONGEST_SHARE_FILE).map(drop)
}
