//! The plan that dealt the current unlock set. Only that plan says who the approvers are.
//!
//! An instance stores a copy, which its backups include, so that a recovery on an empty machine can offer the same
//! approvers. The copy grants nothing: people check the new plan as they check any other.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use base::text::MAX_FILE_LEN;
use cli_support::Instance;
use cli_support::instance_files::entries;
use operator_protocol::plan::{self, CeremonyPlan};
use quorum::ManifestChain;

pub(crate) fn stored_path(instance: &Instance, epoch: u64) -> PathBuf {
    instance.etc(&format!("epoch-{epoch}.plan"))
}

/// Stores the plan that began `epoch`, if it names approvers.
pub fn store(instance: &Instance, epoch: u64, text: &str) {
    if plan::parse_plan(text).is_ok_and(|plan| plan.approval.is_some()) {
        cli_support::instance_files::set_default_umask();
        // An operator without root cannot write there. A recovery then asks for the plan.
        let _ = files::replace(
            &stored_path(instance, epoch),
            text.as_bytes(),
            FileVisibility::Public,
        );
    }
}

/// The plan in `file`, if that is a valid one.
pub fn read(file: &Path) -> Option<CeremonyPlan> {
    plan::parse_plan(&files::read_text(file, MAX_FILE_LEN).ok()?).ok()
}

/// Whether `plan` has the D-TA, the predecessor and the holders of the current unlock set.
pub fn matches_chain(plan: &CeremonyPlan, chain: &ManifestChain) -> bool {
    let set = &chain.current().unlock;
    let mut manifests = chain.manifests().iter().map(|signed| &signed.manifest);
    let dealt = manifests.find(|manifest| manifest.unlock.set_id() == set.set_id());
    let planned = plan.unlock.holders.iter().map(|holder| holder.sign_key);

    plan.follows.is_none()
        && dealt.is_some_and(|it| it.authority == plan.authority && it.predecessor == plan.succeeds)
        && planned.eq(set.roster().iter().map(|holder| holder.sign_key))
}

/// The instance's copy of the plan, or else the only plan in the current directory that matches.
pub fn find(instance: &Instance, chain: &ManifestChain) -> Option<CeremonyPlan> {
    let epoch = chain.current().unlock.epoch().number();
    read(&stored_path(instance, epoch.into()))
        .filter(|plan| matches_chain(plan, chain))
        .or_else(|| find_here(chain))
}

fn find_here(chain: &ManifestChain) -> Option<CeremonyPlan> {
    let here = toml_files_here();
    let mut plans = here
        .iter()
        .filter_map(|file| read(file))
        .filter(|plan| matches_chain(plan, chain));
    plans.next().filter(|_| plans.next().is_none())
}

/// Appends the current approvers to the `text` of a later plan that names none. If no plan here has them, the authority
/// still demands their approvals.
pub(crate) fn inherit_approvers(
    text: &mut String,
    instance: Option<&Instance>,
    chain: &ManifestChain,
) {
    let last = match instance {
        Some(instance) => find(instance, chain),
        None => find_here(chain),
    };
    if let Some(approval) = last.and_then(|plan| plan.approval) {
        plan::template::write_approval(text, &approval);
    }
}

/// The files in the current directory that may be plans.
pub(crate) fn toml_files_here() -> Vec<PathBuf> {
    let mut here = entries(Path::new(".")).unwrap_or_default();
    here.retain(|file| file.is_file() && file.extension().is_some_and(|it| it == "toml"));
    here
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::{other_name, other_set};

    use super::*;
    use crate::change::reshare::testing::ReshareFixture;

    #[test]
    fn only_the_plan_that_dealt_the_current_set_names_the_approvers() {
        let room = ReshareFixture::new((2, 2), (2, 2));
        let chain = room.old.followed_by(room.reshare.manifest(), &[1, 2]);
        let fits_after = |change: fn(&mut CeremonyPlan)| {
            let mut plan = room.plan.clone();
            change(&mut plan);
            matches_chain(&plan, &chain)
        };

        assert!(fits_after(|_| {}));
        assert!(!fits_after(|plan| plan.follows = Some(other_set())));
        assert!(!fits_after(|plan| plan.authority = other_name()));
        assert!(!fits_after(|plan| plan.succeeds = None));
        assert!(!fits_after(|plan| plan.unlock.holders.reverse()));
    }
}
