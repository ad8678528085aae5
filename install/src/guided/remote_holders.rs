//! `dta init --remote-holders`: a temporary holder initialises the D-TA, and a reshare hands it over to the real ones.
//!
//! The authority refuses customers until then, so nothing here is trusted. The files are in the ceremony's directory,
//! which no backup includes. The temporary plan stays as a record. The temporary share is removed last.
//!
//! That directory may belong to an operator without root, so the plan that root has agreed to is kept in the instance's
//! directory. The temporary holder consents to no other.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed, usage};
use base::files::{self, FileVisibility, low_level};
use base::text::MAX_FILE_LEN;
use ceremony::change::reshare::Handover;
use ceremony::cli::plan_file::PlanFile;
use ceremony::keys::dev_key;
use cli_support::Instance;
use cli_support::confirmation::{Question, confirm};
use cli_support::instance_files::entries;
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::plan::template::template;
use operator_protocol::plan::{CeremonyPlan, PlanTemplateInput};
use operator_protocol::temporary_holder;
use quorum::ManifestChain;

use super::plan::CeremonyPlanner;
use crate::facts;
use crate::unlock::{ScriptedHolderKey, find_share_file};
use crate::writing::write_public;

/// The files of the temporary holder.
pub(super) struct TemporaryHolder<'a> {
    /// The directory of the ceremony's records.
    pub(super) out: &'a Path,
}

impl TemporaryHolder<'_> {
    /// The plan of the genesis.
    pub(super) fn plan(&self) -> PathBuf {
        self.out.join("temporary-plan.toml")
    }

    /// The real people, until the manifest exists that their plan must name.
    pub(super) fn draft(&self) -> PathBuf {
        self.out.join("draft.toml")
    }

    pub(super) fn key(&self) -> ScriptedHolderKey {
        (self.file("holder"), self.file("passphrase"))
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.out
            .join(temporary_holder::NAME)
            .with_extension(extension)
    }

    /// Whether an earlier run has chosen remote holders.
    pub(super) fn has_begun(&self) -> Result<bool> {
        Ok(facts::exists(&self.draft())? || facts::exists(&self.plan())?)
    }

    /// Has the operator agree to the plan of the real people, and prepares the genesis. Returns the genesis plan.
    pub(super) fn prepare(&self, planner: &CeremonyPlanner<'_>) -> Result<String> {
        files::create_directories(self.out)?;
        let plan = agree_to_plan(planner)?;

        // No D-TA exists yet, so the files of an earlier attempt open nothing.
        self.remove_key()?;
        let (_, passphrase) = self.key();
        let text = format!("{}\n", dev_key::PASSPHRASE);
        files::create(&passphrase, text.as_bytes(), FileVisibility::Secret)?;
        let holder = dev_key::create(self.out, temporary_holder::NAME)?;

        let genesis = template(PlanTemplateInput {
            authority: &plan.authority,
            m: 1,
            holders: &[holder],
            admin: None,
            domain: None,
            approvers: &[],
            token: &plan.token,
        });
        let genesis = genesis.map_err(failed)?;
        write_public(&self.plan(), &genesis)?;
        Ok(genesis)
    }

    /// Refuses to go on in a directory that lacks the temporary key.
    pub(super) fn ensure_here(&self) -> Result {
        let (key, _) = self.key();
        if facts::exists(&key)? {
            return Ok(());
        }
        Err(conflict(format!(
            "this D-TA still has its temporary holder, but {} is not here",
            key.display()
        ))
        .remedy_is(
            "run this command in the directory where it began. If that is lost, remove the D-TA with `dta remove`, \
             and begin again; it has no customers",
        ))
    }

    /// Writes the plan of the handover unless it exists, and takes the next step. Succeeds once it is committed.
    pub(super) fn hand_over(
        &self,
        handover: &Handover<'_>,
        chain: &ManifestChain,
        planner: &CeremonyPlanner<'_>,
    ) -> Result {
        let plan = Handover::plan_file(chain);
        let of_handover = CeremonyPlanner {
            file: &plan,
            ..*planner
        };

        // `dta reshare --cancel` has withdrawn the agreement, or a release that kept none has begun the handover.
        let agreed = Handover::agreed_plan_file(planner.instance);
        if !facts::exists(&agreed)? {
            agree_to_plan(if facts::exists(&plan)? {
                &of_handover
            } else {
                planner
            })?;
        }
        let agreed = handover.write_plan(&files::read_text(&agreed, MAX_FILE_LEN)?)?;
        remove(&self.draft())?;
        of_handover.ensure_flags_match_plan(
            "omit that flag. To name other people, first run `dta reshare --cancel`",
        )?;

        let (key, passphrase) = self.key();
        let share = self.share(chain)?.ok_or_else(|| {
            failed(format!(
                "the temporary holder's share is not in {}",
                self.out.display()
            ))
            .remedy_is("put it back, or remove the D-TA with `dta remove`, and begin again")
        })?;
        handover.advance(&agreed, &key, &passphrase, &share)
    }

    /// Removes the share and the key, which the handover has made void.
    pub(super) fn remove_files(&self, instance: &Instance, chain: &ManifestChain) -> Result {
        remove(&Handover::agreed_plan_file(instance))?;
        self.remove_key()?;
        self.share(chain)?.as_deref().map_or(Ok(()), remove)
    }

    pub(super) fn share(&self, chain: &ManifestChain) -> Result<Option<PathBuf>> {
        let set_id = chain.manifests()[0].manifest.unlock.set_id();
        Ok(find_share_file(&entries(self.out)?, &set_id.to_string(), 1).cloned())
    }

    fn remove_key(&self) -> Result {
        [
            "passphrase",
            "holder.seen",
            "holder.seen.all",
            "holder.pub",
            "holder",
        ]
        .iter()
        .try_for_each(|extension| remove(&self.file(extension)))
    }
}

/// Writes the plan of the real people unless it exists, shows it, asks, and keeps the text that was shown.
fn agree_to_plan(planner: &CeremonyPlanner<'_>) -> Result<CeremonyPlan> {
    let shown = planner.file.display();
    planner.write_unless_exists()?;
    let file = PlanFile::read(planner.file)?;
    let plan = file.plan(false)?;
    if plan.admin.is_some() {
        return Err(usage(format!(
            "{shown} has an admin set, whose holders must be present"
        ))
        .remedy_is("remove the table [admin] from it, or omit --remote-holders"));
    }

    terminal_io::mirror_until_prompt(!planner.yes);
    ceremony::command::print_plan_draft(&plan)?;
    if plan.succeeds.is_none() {
        print_wrapped(
            "",
            "A temporary holder initialises the D-TA. These people then get a plan with which they take it over, and \
             it refuses customers until they have.",
        );
    }
    let declined =
        format!("run the same command to be asked again; for other people, remove {shown} first");
    confirm(planner.yes, Question::Initialise, &declined)?;

    let agreed = Handover::agreed_plan_file(planner.instance);
    write_public(&agreed, file.text.as_bytes())?;
    Ok(plan)
}

fn remove(file: &Path) -> Result {
    low_level::remove_if_exists(file)
        .map_err(|error| failed(format!("cannot remove {}: {error}", file.display())))
}
