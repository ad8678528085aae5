//! `dta ceremony script`: the ceremony on paper.

use std::path::{Path, PathBuf};

use base::error::usage;
use base::{Error, Result};
use operator_protocol::plan::{AnyPlan, CeremonyPlan};
use quorum::{Manifest, SetKind};

use crate::cli::documents::read_manifest_in_force;
use crate::cli::plan_file::PlanFile;
use crate::script::CeremonyScript;
use crate::script::checklist::Checklist;

/// Print the script of an initial key ceremony, or the checklist of a later ceremony.
///
/// Both list who attends, the fingerprints to compare, and items to initial. The script also has every line of output,
/// and what to do if a step fails.
///
/// Without --for, the plan selects the ceremony: an initial key ceremony, a reshare (if it has `succeeds`), or a change
/// of HSMs. For an existing D-TA, pass --manifest. A restore and a drill need only --manifest, and no plan.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta ceremony script plan.toml --html > script.html\n  \
    dta ceremony script reshare.toml --manifest manifest.json > script.txt\n  \
    dta ceremony script recover.toml --for recover --manifest manifest.json > script.txt\n  \
    dta ceremony script add.toml --manifest manifest.json > script.txt\n  \
    dta ceremony script plan.toml --for reset-pin --manifest manifest.json > script.txt\n  \
    dta ceremony script --for drill --manifest manifest.json > script.txt\n  \
    dta ceremony script --for restore --manifest manifest.json > script.txt")]
pub struct CeremonyScriptArgs {
    /// The plan, if the ceremony has one.
    #[arg(required_unless_present = "ceremony")]
    plan: Option<PathBuf>,
    /// Which ceremony [default: what the plan is for].
    #[arg(long = "for", value_name = "CEREMONY", value_enum)]
    ceremony: Option<ScriptKind>,
    /// The current manifest, or the backup's manifest. You can also pass a chain that ends with that manifest.
    #[arg(long, value_name = "FILE")]
    manifest: Option<PathBuf>,
    /// Write one printable HTML page instead of plain text.
    #[arg(long)]
    html: bool,
}

/// The ceremonies that have a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ScriptKind {
    /// Initialise a D-TA.
    Run,
    /// Change a D-TA's holders.
    Reshare,
    /// Recover a D-TA on another HSM.
    Recover,
    /// Restore a D-TA after losing its disk but not its HSM.
    Restore,
    /// Prove that the unlock holders can decrypt a backup.
    Drill,
    /// Prove that the recovery quorum can decrypt a backup.
    DomainDrill,
    /// Reset the HSM's user PIN, and issue new shares to the plan's `[admin]` holders.
    ResetPin,
    /// Split a new SO PIN among the plan's `[admin]` holders.
    Renew,
    /// Add or remove an HSM, according to the plan.
    Hsm,
}

pub(crate) fn run_script(args: CeremonyScriptArgs) -> Result {
    let script = args.script()?;
    print!(
        "{}",
        if args.html {
            script.to_html()
        } else {
            script.to_text()
        }
    );
    Ok(())
}

impl CeremonyScriptArgs {
    fn script(&self) -> Result<CeremonyScript> {
        let plan = match &self.plan {
            Some(path) => Some((path, PlanFile::read(path)?.any_plan(false)?)),
            None => None,
        };

        let checklist = match (&plan, self.ceremony) {
            (None, Some(ScriptKind::Restore)) => Checklist::restore(&self.manifest()?)?,
            (None, Some(ScriptKind::Drill)) => {
                Checklist::drill(SetKind::Unlock, &self.manifest()?)?
            }
            (None, Some(ScriptKind::DomainDrill)) => {
                Checklist::drill(SetKind::Domain, &self.manifest()?)?
            }
            (None, _) => {
                return Err(
                    usage("this ceremony needs a plan").remedy_is("pass the plan before the flags")
                );
            }
            (Some((_, AnyPlan::Hsm(plan))), None | Some(ScriptKind::Hsm)) => {
                Checklist::hsm_change(plan, &self.manifest()?)?
            }
            (Some((path, AnyPlan::Hsm(_))), _) => {
                return Err(wrong_plan_error(path, "a change of HSMs"));
            }
            (Some((path, AnyPlan::Ceremony(plan))), kind) => {
                match kind.unwrap_or(default_kind(plan)) {
                    ScriptKind::Run if self.manifest.is_some() => {
                        return Err(cli_support::ignored_args::error(
                            "--manifest",
                            "for an initial key ceremony",
                        ));
                    }
                    ScriptKind::Run => return CeremonyScript::for_init(plan),
                    ScriptKind::Reshare => Checklist::reshare(plan, &self.manifest()?)?,
                    ScriptKind::Recover => Checklist::recovery(plan, &self.manifest()?)?,
                    ScriptKind::ResetPin => Checklist::pin_reset(plan, &self.manifest()?)?,
                    ScriptKind::Renew => Checklist::admin_renewal(plan, &self.manifest()?)?,
                    ScriptKind::Hsm => return Err(wrong_plan_error(path, "holders")),
                    ScriptKind::Restore | ScriptKind::Drill | ScriptKind::DomainDrill => {
                        return Err(usage("a restore and a drill have no plan")
                            .remedy_is("omit the plan, and pass --manifest"));
                    }
                }
            }
        };
        Ok(checklist.into_script())
    }

    fn manifest(&self) -> Result<Manifest> {
        let path = self.manifest.as_deref().ok_or_else(|| {
            let message =
                "--manifest is required for an existing D-TA, because the checklist lists the holders from its manifest";
            usage(message).remedy_is(
                "pass --manifest with the last manifest.json or manifest-NUMBER.json",
            )
        })?;
        read_manifest_in_force(path)
    }
}

fn default_kind(plan: &CeremonyPlan) -> ScriptKind {
    match plan.succeeds {
        None => ScriptKind::Run,
        Some(_) => ScriptKind::Reshare,
    }
}

fn wrong_plan_error(path: &Path, of: &str) -> Error {
    let message = format!(
        "{} is a plan for {of}, not for this ceremony",
        path.display()
    );
    usage(message).remedy_is("omit --for, or pass the plan for that ceremony")
}
