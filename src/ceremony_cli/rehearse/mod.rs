//! `dta ceremony rehearse`: the plan on a throw-away SoftHSM2 token.

mod founding;
mod room;
mod succession;
mod token;

use std::io;
use std::path::{Path, PathBuf};

use ceremony::plan::Plan;
use ceremony::room::interrupt::Interrupt;
use ceremony::room::practice::Practice;
use ceremony::room::{console, screens};
use ceremony::{recover, reshare};
use quorum::Manifest;
use serde_json::json;

use self::founding::Founding;
use self::room::Room;
use self::succession::Succession;
use super::copy_args::{self, ForCopy, Medium};
use super::plan::print_notices;
use super::share_args::open_keys;
use super::throw_away::{self, ThrowAway};
use super::verify::read_manifest_in_force;
use crate::ceremony_cli::copy_args::Dealt;
use crate::cli::plan_file::PlanFile;
use crate::term::{CliError, CliResult, Exit, print_json};

/// Rehearse a plan: every step of the ceremony on a throw-away SoftHSM2 token, then a drill. Nothing is kept.
///
/// At a terminal the holders practise: each is asked what the ceremony will ask, and M of them enter their shares again in the
/// drill. A throw-away key takes the place of their own one. With --non-interactive or --json nobody is asked.
///
/// A plan with `succeeds` is rehearsed on a throw-away D-TA that stands as the one of --manifest does, which is not touched and
/// need not run.
///
/// A signal ends it and leaves nothing behind, too; what one that was killed at once has left is removed by the next.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta ceremony rehearse plan.toml\n  \
    dta ceremony rehearse reshare.toml --manifest manifest.json\n  \
    dta ceremony rehearse recover.toml --for recover --manifest manifest.json\n\n\
    Needs SoftHSM2 (libsofthsm2.so and softhsm2-util) and no other HSM, and no holder's key. Holders whose --holder-key is \
    given use their own all the same. Approvals are not asked for.")]
pub(crate) struct RehearseArgs {
    /// The plan.
    plan: PathBuf,
    /// The manifest in force, for a plan with `succeeds`; or a chain of manifests that ends with it.
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    /// What a plan with `succeeds` is for [default: reshare].
    #[arg(
        long = "for",
        value_name = "CEREMONY",
        value_enum,
        requires = "manifest"
    )]
    ceremony: Option<Succeeding>,
    /// The key file of a holder who rehearses a founding with their own key; repeat for each.
    #[arg(long = "holder-key", value_name = "FILE", conflicts_with = "manifest")]
    holder_keys: Vec<PathBuf>,
    /// The passphrase file of the --holder-key at the same place; repeat for each.
    #[arg(
        long = "passphrase-file",
        value_name = "FILE",
        conflicts_with = "manifest"
    )]
    passphrase_files: Vec<PathBuf>,
    /// Rehearse one copy of one holder's share on paper, such as alice:2=paper; of a founding. Repeat for each.
    #[arg(
        long = "onto",
        value_name = "HOLDER:[SET:]COPY=MEDIUM",
        conflicts_with = "manifest"
    )]
    onto: Vec<ForCopy<Medium>>,
    /// Print one JSON object at the end, and nothing else.
    #[arg(long)]
    json: bool,
}

/// The ceremonies whose plan has `succeeds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Succeeding {
    /// The D-TA gets new holders.
    Reshare,
    /// It goes on with another HSM.
    Recover,
}

pub(super) fn run_rehearse(args: RehearseArgs) -> CliResult {
    let plan = PlanFile::read(&args.plan)?.plan(args.json)?;
    let in_force = args.in_force(&plan)?;
    let papers = copy_args::on_paper(&args.onto, Dealt::Planned(&plan))?;
    let keys = open_keys(&args.holder_keys, &args.passphrase_files)?;
    say_removed(&throw_away::remove_forgotten());
    let failed = |error| CliError::new(Exit::Failed, error);
    // Signals are handled between steps, and the work so far is undone.
    let interrupt = Interrupt::listen().map_err(failed)?;
    if !args.json {
        println!("REHEARSAL. Nothing of what follows is kept; no D-TA comes of it.");
        print_notices(&plan.notices());
    }
    let may_ask = !args.json && args.passphrase_files.is_empty() && console::can_ask();
    let directory = ThrowAway::make().map_err(failed)?;
    let rehearsed = match &in_force {
        Some(in_force) => args.succeed((&plan, in_force), (directory.path(), &interrupt), may_ask),
        None => Founding {
            directory: directory.path(),
            plan: &plan,
            keys,
            papers,
            // The holders practise where somebody can be asked, and a program does not answer for them.
            practice: may_ask.then(Practice::begin).transpose()?,
            interrupt: &interrupt,
            json: args.json,
        }
        .hold(),
    };
    let closed = directory.close();
    // Before the error of a step: a signal to all processes of a terminal ends some that it waited for.
    interrupt.check()?;
    rehearsed?;
    closed.map_err(failed)?;
    if args.json {
        return print_json(
            &json!({ "plan": plan.hash.to_string(), "rehearsed": true, "hsm_tried": false }),
        );
    }
    println!(
        "\nREHEARSAL passed: the plan can be carried out. Token, keys, shares and\nstate are gone. The real HSM was not tried: `dta hsm check` does that."
    );
    screens::print_hash("plan", plan.hash.as_bytes());
    Ok(())
}

impl RehearseArgs {
    /// The manifest in force, which the plan fits; nothing for a founding.
    fn in_force(&self, plan: &Plan) -> CliResult<Option<Manifest>> {
        match (plan.succeeds, &self.manifest) {
            (None, None) => Ok(None),
            (None, Some(_)) => {
                let message =
                    "the plan has no `succeeds`: it founds a D-TA, and no manifest is in force";
                let remedy = "leave --manifest out";
                Err(CliError::new(Exit::Usage, message).with_remedy(Some(remedy)))
            }
            (Some(_), None) => {
                let message =
                    "the plan is for a D-TA that exists, and --manifest does not say how it stands";
                Err(CliError::new(Exit::Usage, message).with_remedy(Some(
                    "pass --manifest with the last manifest.json or manifest-NUMBER.json",
                )))
            }
            (Some(_), Some(path)) => {
                let in_force = read_manifest_in_force(path)?;
                match self.succeeding() {
                    Succeeding::Reshare => reshare::check_plan(plan, &in_force)?,
                    Succeeding::Recover => recover::check_plan(plan, &in_force).map(drop)?,
                }
                Ok(Some(in_force))
            }
        }
    }

    fn succeeding(&self) -> Succeeding {
        self.ceremony.unwrap_or(Succeeding::Reshare)
    }

    fn succeed(
        &self,
        (plan, in_force): (&Plan, &Manifest),
        (directory, interrupt): (&Path, &Interrupt),
        practise: bool,
    ) -> CliResult {
        let succession = Succession {
            room: Room {
                directory,
                interrupt,
                shows: !self.json,
            },
            plan,
            text: &PlanFile::read(&self.plan)?.text,
            in_force,
            practise,
        };
        match self.succeeding() {
            Succeeding::Reshare => succession.reshare(),
            Succeeding::Recover => succession.recover(),
        }
    }
}

/// On standard error, for with `--json` nothing else is printed.
fn say_removed(forgotten: &[(PathBuf, io::Result<()>)]) {
    for (path, outcome) in forgotten {
        let path = path.display();
        let text = match outcome {
            Ok(()) => {
                format!("{path}, which a rehearsal that was killed has left, is removed")
            }
            Err(error) => format!(
                "{path} is left of a rehearsal that was killed ({error}); it opens nothing, remove it by hand"
            ),
        };
        console::print_complaint("note: ", &text);
    }
}
