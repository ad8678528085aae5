//! The holders at the terminal for a reshare, and whether they are enough.

use std::fmt::Display;

use base::words::counted;
use base::{Error, Exit, Result};
use cli_support::socket::share_refused;
use operator_protocol::operator::ReshareProgress;
use operator_protocol::plan::{Plan, PlannedHolder};
use quorum::{Collector, HolderKey, ManifestChain, SetKind};

use super::command::PeopleArgs;
use crate::cli::copy_args::ForCopies;
use crate::cli::share_args::{Gathered, Given};
use crate::keys::HolderSecrets;
use crate::terminal::Judgement;

impl PeopleArgs {
    /// Whether no key or share was given, so that the holders present are prompted.
    pub(super) fn nobody_is_named(&self) -> bool {
        self.holder_keys.is_empty() && self.shares.is_empty() && self.pages.is_empty()
    }

    /// The arguments for the copies of new shares.
    pub(super) fn for_copies(&self) -> ForCopies<'_> {
        ForCopies {
            pin_files: &self.new_pin_files,
            onto: &self.onto,
            scans: &self.paper_readbacks,
        }
    }

    /// Decrypts all keys and shares. Refuses duplicates and shares that are not from the current set.
    pub(super) fn gather_for(&self, chain: &ManifestChain) -> Result<Gathered> {
        let mut collector = Collector::new(chain);
        Gathered::gather_judged(&self.given(), |offered| {
            let judgement = Judgement::of(&mut collector, offered.key, offered.share);
            let said = refusal(offered.path.display(), offered.key, &judgement);
            let error = match &judgement {
                verdict if verdict.is_accepted() => return Ok(()),
                Judgement::Verdict(verdict) => share_refused(verdict.as_str(), said),
                Judgement::Stranger(..) => Error::new(Exit::Refused, said),
            };
            Err(error.with_remedy(judgement.remedy()))
        })
    }

    pub(super) fn given(&self) -> Given<'_> {
        Given {
            shares: &self.shares,
            pages: &self.pages,
            pin_files: &self.pin_files,
            holder_keys: &self.holder_keys,
            passphrase_files: &self.passphrase_files,
        }
    }

    /// Whether the old holders waive this holder's confirmation. Domain holders are never waived.
    pub(super) fn waives(&self, set: SetKind, holder: &str) -> bool {
        set == SetKind::Unlock && self.waived.iter().any(|name| name == holder)
    }

    /// Everybody who gets a new share under the plan, set by set.
    pub(super) fn awaited<'p>(
        &self,
        plan: &'p Plan,
    ) -> impl Iterator<Item = (SetKind, &'p PlannedHolder)> {
        let sets = plan.sets();
        let all = sets.flat_map(|(kind, set)| set.holders.iter().map(move |holder| (kind, holder)));
        all.filter(|(kind, holder)| !self.waives(*kind, holder.name.as_str()))
    }
}

impl Gathered {
    /// Checks that every required holder is present or waived.
    pub(super) fn suffices(
        &self,
        people: &PeopleArgs,
        plan: &Plan,
        chain: &ManifestChain,
    ) -> Result {
        let need = usize::from(chain.current().unlock.threshold().m());
        if self.shares.len() < need {
            let message = format!(
                "you passed {} of the current set, but {need} are needed",
                counted(self.shares.len(), "share")
            );
            return Err(Error::new(Exit::Usage, message).remedy_is(concat!(
                "pass --share and --holder-key for each of M old holders; ",
                "for remote holders, use --open first"
            )));
        }

        let absent = people
            .awaited(plan)
            .find(|(_, holder)| !self.has(&holder.sign_key));
        match absent {
            None => Ok(()),
            Some((kind, holder)) => Err(not_given(kind, holder)),
        }
    }

    /// Whether this key's holder is present.
    fn has(&self, key: &HolderKey) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|(_, here)| here.public().sign_key == *key)
    }
}

/// Describes a refused share: which one, whose key opened it, and why it was refused.
pub(super) fn refusal(share: impl Display, key: &HolderSecrets, judgement: &Judgement) -> String {
    format!("{share}, opened by {}: {judgement}", key.name())
}

/// Whether a new holder of a set has confirmed the share.
pub(super) fn has_confirmed(progress: &ReshareProgress, set: SetKind, holder: &str) -> bool {
    let words = match set {
        SetKind::Unlock => &progress.confirmed,
        SetKind::Admin | SetKind::Domain => &progress.domain_confirmed,
    };
    words.iter().any(|word| word.holder == holder)
}

/// The prefix for "share" or "holder", such as `domain `. Empty for the unlock set.
pub(super) fn of_set(set: SetKind) -> String {
    match set {
        SetKind::Unlock => String::new(),
        SetKind::Admin | SetKind::Domain => format!("{set} "),
    }
}

fn not_given(kind: SetKind, holder: &PlannedHolder) -> Error {
    let remedy = match kind {
        SetKind::Unlock => {
            "pass --holder-key for each new holder, or --waive for one who cannot come"
        }
        SetKind::Admin | SetKind::Domain => {
            "pass --holder-key for each holder, because this set allows no waivers; for remote holders, use --open first"
        }
    };

    let message = format!(
        "you did not pass the key of new {}holder {}",
        of_set(kind),
        holder.name
    );
    Error::new(Exit::Usage, message).remedy_is(remedy)
}
