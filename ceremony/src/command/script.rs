//! `dta ceremony script`: the ceremony on paper.

use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use operator_protocol::plan::{AnyPlan, CeremonyPlan};
use quorum::{Manifest, SetKind};

use crate::admin::AdminScriptKind;
use crate::cli::documents::read_manifest_in_force;
use crate::cli::plan_file::PlanFile;
use crate::script::CeremonyScript;

/// Print the script of a ceremony. It lists the roles, the materials, the steps to initial, and what to do if a step
/// fails.
///
/// Without --for, the plan selects the script: an initial key ceremony, a reshare with everybody at one terminal (if it
/// has `succeeds`), or a change of HSMs. For an existing D-TA, pass --manifest. A restore and a drill need only
/// --manifest, and no plan.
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
        let Some(path) = &self.plan else {
            return self.without_plan();
        };

        let of_admin = |plan: &CeremonyPlan, what| -> Result<CeremonyScript> {
            Ok(CeremonyScript::for_admin(what, plan, &self.manifest()?)?)
        };
        match PlanFile::read(path)?.any_plan(false)? {
            AnyPlan::Hsm(plan) => match self.ceremony {
                None | Some(ScriptKind::Hsm) => {
                    Ok(CeremonyScript::for_hsm_change(&plan, &self.manifest()?)?)
                }
                Some(_) => Err(wrong_plan_error(path, "a change of HSMs")),
            },
            AnyPlan::Ceremony(plan) => match self.ceremony.unwrap_or(default_kind(&plan)) {
                ScriptKind::Run => {
                    if self.manifest.is_some() {
                        return Err(cli_support::ignored_args::error(
                            "--manifest",
                            "for an initial key ceremony",
                        ));
                    }
                    Ok(CeremonyScript::for_init(&plan)?)
                }
                ScriptKind::Reshare => Ok(CeremonyScript::for_reshare(&plan, &self.manifest()?)?),
                ScriptKind::Recover => Ok(CeremonyScript::for_recovery(&plan, &self.manifest()?)?),
                ScriptKind::ResetPin => of_admin(&plan, AdminScriptKind::ResetPin),
                ScriptKind::Renew => of_admin(&plan, AdminScriptKind::Renew),
                ScriptKind::Hsm => Err(wrong_plan_error(path, "holders")),
                ScriptKind::Restore | ScriptKind::Drill | ScriptKind::DomainDrill => {
                    let message = "a restore and a drill have no plan";
                    Err(Error::new(ExitKind::Usage, message)
                        .remedy_is("omit the plan, and pass --manifest"))
                }
            },
        }
    }

    /// The scripts for ceremonies that have no plan.
    fn without_plan(&self) -> Result<CeremonyScript> {
        match self.ceremony {
            Some(ScriptKind::Restore) => Ok(CeremonyScript::for_restore(&self.manifest()?)),
            Some(ScriptKind::Drill) => Ok(CeremonyScript::for_drill(
                SetKind::Unlock,
                &self.manifest()?,
            )?),
            Some(ScriptKind::DomainDrill) => Ok(CeremonyScript::for_drill(
                SetKind::Domain,
                &self.manifest()?,
            )?),
            _ => {
                let message = "this ceremony needs a plan";
                Err(Error::new(ExitKind::Usage, message)
                    .remedy_is("pass the plan before the flags"))
            }
        }
    }

    fn manifest(&self) -> Result<Manifest> {
        let path = self.manifest.as_deref().ok_or_else(|| {
            let message =
                "--manifest is required for an existing D-TA, because the printed script lists the holders and HSMs from its manifest";
            Error::new(ExitKind::Usage, message).remedy_is(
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
    Error::new(ExitKind::Usage, message).remedy_is("omit --for, or pass the plan for that ceremony")
}
