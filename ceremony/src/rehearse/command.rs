//! `dta ceremony rehearse`: the plan on a throw-away SoftHSM2 token.

use std::io;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused, usage};
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::change::ChangePlan;
use operator_protocol::plan::CeremonyPlan;
use quorum::{HolderKey, Manifest, SetKind};
use serde_json::json;

use super::InitRehearsal;
use super::existing_dta::ExistingDtaRehearsal;
use super::runner::RehearsalRunner;
use super::temp_dir::{self, LockedTempDir, REHEARSAL_PREFIX};
use crate::cli::documents::read_manifest_in_force;
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::cli::share_args::{open_keys, precheck_keys};
use crate::cli::share_copy_args::{self, SetsToDeal, ShareCopyArg, ShareMediumArg};
use crate::keys::{HolderSecrets, check_key, check_plugins, check_quorum_plugins};
use crate::recover;
use crate::terminal::interrupt::InterruptFlag;
use crate::terminal::practice::PracticeTerminal;
use crate::terminal::screens;

/// Rehearse a plan: every step of the ceremony on a throw-away SoftHSM2 token, then a drill. Nothing is kept.
///
/// At a terminal the holders practise: each gets the same prompts as in the ceremony, and M of them enter their shares
/// again in the drill. A throw-away key replaces each holder's own key. With --non-interactive or --json there are no
/// prompts.
///
/// A plan with `succeeds` is rehearsed on a throw-away D-TA modelled on --manifest. The real D-TA is not touched and
/// need not be running.
///
/// A signal ends the rehearsal and leaves nothing behind. If it is killed outright, the next rehearsal removes the
/// leftovers.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta ceremony rehearse plan.toml\n  dta ceremony rehearse reshare.toml \
 --manifest manifest.json\n  dta ceremony rehearse recover.toml --for recover --manifest manifest.json\n\
 \n\
 Needs SoftHSM2 (libsofthsm2.so and softhsm2-util), but no other HSM, no holder's key and no approvals. With \
 --holder-key, a holder's own key is tried first."
)]
pub struct RehearseArgs {
    /// The plan.
    plan: PathBuf,
    /// For a plan with `succeeds`: the current manifest, or a chain of manifests that ends with it.
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    /// The ceremony to rehearse, if the plan sets `succeeds` [default: reshare].
    #[arg(
        long = "for",
        value_name = "CEREMONY",
        value_enum,
        requires = "manifest",
        conflicts_with = "onto"
    )]
    ceremony: Option<SuccessorCeremony>,
    /// A holder's own key file, which is tried at the start; repeat for each. With --passphrase-file, an initial key
    /// ceremony is also rehearsed with that key.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// For an initial key ceremony: rehearse one copy of one holder's share on paper, such as alice:2=paper; repeat for
    /// each.
    #[arg(
        long = "onto",
        value_name = "HOLDER:[SET:]COPY=MEDIUM",
        conflicts_with = "manifest"
    )]
    onto: Vec<ShareCopyArg<ShareMediumArg>>,
}

/// The ceremonies whose plan has `succeeds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum SuccessorCeremony {
    /// The D-TA gets new holders.
    Reshare,
    /// The D-TA is recovered on another HSM.
    Recover,
}

pub(crate) fn run_rehearse(args: RehearseArgs) -> Result {
    let plan = PlanFile::read(&args.plan)?.plan(is_json())?;
    let in_force = args.current_manifest(&plan)?;
    let papers = share_copy_args::paper_copy_names(&args.onto, SetsToDeal::Planned(&plan))?;

    args.check_plugins(&plan, in_force.as_ref())?;
    let (keys, tried) = args.check_keys(&plan, in_force.is_some())?;
    let untried = plan
        .holders()
        .filter(|holder| holder.recipient.is_hardware() && !tried.contains(&holder.sign_key));
    let untried: Vec<_> = untried.map(|holder| holder.name.to_string()).collect();

    let place = std::env::temp_dir();
    print_removed(&temp_dir::remove_abandoned(&place, REHEARSAL_PREFIX));

    // Signals are handled between steps, and the work so far is undone.
    let interrupt = InterruptFlag::listen().map_err(failed)?;
    if !is_json() {
        println!("REHEARSAL. Nothing below is kept, and no D-TA is created.");
    }
    print_notices(&plan.notices());

    let may_ask = !is_json() && args.passphrase_files.is_empty() && terminal_io::can_ask();
    let directory = LockedTempDir::create(&place, REHEARSAL_PREFIX).map_err(failed)?;
    let rehearsed = match &in_force {
        Some(in_force) => {
            args.rehearse_successor((&plan, in_force), (directory.path(), &interrupt), may_ask)
        }
        None => InitRehearsal {
            directory: directory.path(),
            plan: &plan,
            keys,
            papers,
            // The holders practise only if prompting is possible and no program is answering for them.
            practice: may_ask.then(PracticeTerminal::begin).transpose()?,
            interrupt: &interrupt,
            json: is_json(),
        }
        .run(),
    };

    let closed = directory.close();
    // Check this before the step's error: Ctrl-C signals every process on the terminal, so it may have killed a child
    // that the step was waiting for.
    interrupt.check()?;
    rehearsed?;
    closed.map_err(failed)?;

    if is_json() {
        let mut report =
            json!({ "plan": plan.hash.to_string(), "rehearsed": true, "hsm_tried": false });
        if !untried.is_empty() {
            report["hardware_keys_not_tried"] = json!(untried);
        }
        return print_json(&report);
    }

    println!(
        "\n\
         REHEARSAL passed: the plan can be carried out. Token, keys, shares and\n\
         state are gone. The real HSM was not tested: `dta hsm check` does that."
    );
    if !untried.is_empty() {
        let text = format!(
            "These holders' hardware keys were not tried: {}. To try one, plug it in and pass --holder-key.",
            untried.join(", ")
        );
        print_wrapped("", &text);
    }
    fingerprint::print_hash("plan", plan.hash.as_bytes());
    Ok(())
}

impl RehearseArgs {
    /// The current manifest, checked against the plan. `None` for an initial ceremony.
    fn current_manifest(&self, plan: &CeremonyPlan) -> Result<Option<Manifest>> {
        match (plan.succeeds, &self.manifest) {
            (None, None) => Ok(None),
            (None, Some(_)) => {
                let message = "the plan has no `succeeds`: it initialises a D-TA, so there is no current manifest";
                let remedy = "omit --manifest";
                Err(usage(message).remedy_is(remedy))
            }
            (Some(_), None) => {
                let message = "the plan is for an existing D-TA, so --manifest is needed";
                Err(usage(message).remedy_is(
                    "pass --manifest with the last manifest.json or manifest-NUMBER.json",
                ))
            }
            (Some(_), Some(path)) => {
                let in_force = read_manifest_in_force(path)?;
                match self.successor_ceremony() {
                    SuccessorCeremony::Reshare => plan.check_against(&in_force)?,
                    SuccessorCeremony::Recover => recover::check_plan(plan, &in_force).map(drop)?,
                }
                Ok(Some(in_force))
            }
        }
    }

    /// Tries the plugins that the ceremony needs on this machine, which throw-away keys would hide.
    fn check_plugins(&self, plan: &CeremonyPlan, in_force: Option<&Manifest>) -> Result {
        plan.sets().try_for_each(|(_, set)| check_plugins(set))?;

        let old = match self.successor_ceremony() {
            SuccessorCeremony::Reshare => SetKind::Unlock,
            SuccessorCeremony::Recover => SetKind::Domain,
        };
        if let Some(set) = in_force.and_then(|manifest| manifest.set(old)) {
            check_quorum_plugins(set)?;
        }
        Ok(())
    }

    /// Tests each supplied key, and returns their signing keys. Also returns a script's keys, to rehearse with.
    ///
    /// A key whose passphrase was typed is closed again before the next one is opened, and signs nothing.
    fn check_keys(
        &self,
        plan: &CeremonyPlan,
        succeeds: bool,
    ) -> Result<(Vec<HolderSecrets>, Vec<HolderKey>)> {
        let try_own = |key: &HolderSecrets| {
            let own = key.public();
            let planned = plan
                .holders()
                .find(|holder| holder.sign_key == own.sign_key);
            let recipient = planned.map_or(&own.recipient, |holder| &holder.recipient);
            check_key(key, recipient)?;

            // A one-time key is encrypted to the key file's recipient, so the reshare insists that the plan has the
            // same.
            let is_reshare = succeeds && self.successor_ceremony() == SuccessorCeremony::Reshare;
            if is_reshare
                && recipient.plugin().is_some()
                && recipient.to_recipient() != own.recipient.to_recipient()
            {
                let what = format!(
                    "the plan's recipient for {} differs from the one in their key file",
                    key.name()
                );
                let remedy = "write the plan again from their `.holder.pub`";
                return Err(refused(what).remedy_is(remedy));
            }
            Ok(own.sign_key)
        };

        if self.passphrase_files.is_empty() {
            precheck_keys(&self.holder_keys)?;
            let typed = |path: &PathBuf| try_own(&screens::open_key(path, None)?);
            return Ok((
                Vec::new(),
                self.holder_keys.iter().map(typed).collect::<Result<_>>()?,
            ));
        }

        let keys = open_keys(&self.holder_keys, &self.passphrase_files)?;
        let tried = keys.iter().map(try_own).collect::<Result<_>>()?;
        Ok((keys, tried))
    }

    fn successor_ceremony(&self) -> SuccessorCeremony {
        self.ceremony.unwrap_or(SuccessorCeremony::Reshare)
    }

    fn rehearse_successor(
        &self,
        (plan, in_force): (&CeremonyPlan, &Manifest),
        (directory, interrupt): (&Path, &InterruptFlag),
        practise: bool,
    ) -> Result {
        let rehearsal = ExistingDtaRehearsal {
            runner: RehearsalRunner {
                directory,
                interrupt,
                shows_screens: !is_json(),
            },
            plan,
            text: &PlanFile::read(&self.plan)?.text,
            in_force,
            practise,
        };

        match self.successor_ceremony() {
            SuccessorCeremony::Reshare => rehearsal.reshare(),
            SuccessorCeremony::Recover => rehearsal.recover(),
        }
    }
}

/// Reports on standard error, because `--json` reserves standard output.
fn print_removed(forgotten: &[(PathBuf, io::Result<()>)]) {
    for (path, outcome) in forgotten {
        let path = path.display();
        let text = match outcome {
            Ok(()) => {
                format!("removed {path}, left over from a killed rehearsal")
            }
            Err(error) => format!(
                "cannot remove {path}, left over from a killed rehearsal ({error}); it cannot unlock anything, so remove it by hand"
            ),
        };
        terminal_io::print_diagnostic("note: ", &text);
    }
}
