//! The plan that dealt the current unlock set. Only that plan says who the approvers are.

use std::path::{Path, PathBuf};

use base::text::MAX_FILE_LEN;
use base::{Hash, Result, files};
use cli_support::Instance;
use cli_support::instance_files::entries;
use cli_support::operator_client::OperatorSocketArgs;
use operator_protocol::plan::{self, CeremonyPlan};
use operator_protocol::records::{CeremonyRecords, current_set_position};
use quorum::ManifestChain;

use super::plan_file::PlanFile;
use super::records;

/// The plan in `file`, if that is a valid one.
pub fn read(file: &Path) -> Option<CeremonyPlan> {
    plan::parse_plan(&files::read_text(file, MAX_FILE_LEN).ok()?).ok()
}

/// Whether `plan` has the D-TA, the predecessor and the holders of the current unlock set.
fn matches_chain(plan: &CeremonyPlan, chain: &ManifestChain) -> bool {
    let dealt = &chain.manifests()[current_set_position(chain)].manifest;
    let planned = plan.unlock.holders.iter().map(|holder| holder.sign_key);

    plan.follows.is_none()
        && dealt.authority == plan.authority
        && dealt.predecessor == plan.succeeds
        && planned.eq(dealt.unlock.roster().iter().map(|holder| holder.sign_key))
}

/// The plan in `file`, if it has the current holders, and `hash` where that is known.
pub(crate) fn read_matching(
    file: &Path,
    chain: &ManifestChain,
    hash: Option<Hash>,
) -> Option<CeremonyPlan> {
    let named = hash.map(|hash| hash.to_string()).unwrap_or_default();
    let file = PlanFile::read(file).ok()?.matching_transcript(&named);
    let plan = plan::parse_plan(&file.text).ok()?;
    (matches_chain(&plan, chain) && hash.is_none_or(|hash| hash == plan.hash.0)).then_some(plan)
}

/// The plan that the records' transcript names.
///
/// If a release before 0.11.0 held the ceremony, its transcript may be lost. Then the plan is the copy that it gave the
/// instance, or the only one in the current directory that matches. People check the new plan as they check any other.
pub fn find(
    records: &CeremonyRecords,
    instance: Option<&Instance>,
    chain: &ManifestChain,
) -> Option<CeremonyPlan> {
    let at = current_set_position(chain);
    if let Some(transcript) = records.signed(chain, at) {
        let plan = plan::parse_plan(records.ceremonies[at].plan.as_ref()?).ok()?;
        return (plan.hash.0 == transcript.plan).then_some(plan);
    }

    let name = format!("epoch-{}.plan", chain.current().unlock.epoch().number());
    let copy = instance.and_then(|instance| read_matching(&instance.etc(&name), chain, None));
    copy.or_else(|| {
        let here = toml_files_here();
        let mut plans = here.iter().filter_map(|it| read_matching(it, chain, None));
        let first = plans.next()?;
        plans
            .all(|other| other.approval == first.approval)
            .then_some(first)
    })
}

/// The plan of a D-TA whose authority runs.
pub fn fetch(socket: &OperatorSocketArgs, chain: &ManifestChain) -> Result<Option<CeremonyPlan>> {
    let records = records::fetch(socket, chain, &[])?;
    Ok(find(&records, socket.instance()?.as_ref(), chain))
}

/// Appends the current approvers to the `text` of a later plan that names none. If their plan is lost, the authority
/// still demands their approvals.
pub(crate) fn inherit_approvers(
    text: &mut String,
    socket: &OperatorSocketArgs,
    chain: &ManifestChain,
) -> Result {
    if let Some(approval) = fetch(socket, chain)?.and_then(|plan| plan.approval) {
        plan::template::write_approval(text, &approval);
    }
    Ok(())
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
