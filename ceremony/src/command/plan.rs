//! `dta ceremony plan` and `dta ceremony check`.

use std::path::{Path, PathBuf};

use base::hsm_seal::SealMechanism;
use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{InstanceArgs, fingerprint, step_log};
use holder::plan_approval::{hsm_summary, summary};
use operator_protocol::operator::{OperatorOp, StatusReport};
use operator_protocol::plan::template::successor_template;
use operator_protocol::plan::{
    self, AnyPlan, CeremonyPlan, HolderSetPlan, HsmChangePlan, PlanPredecessor, PlanTemplateInput,
    PlannedHsmToken, TemplateHolderSet,
};
use operator_protocol::role_separation::plan_from_set;
use quorum::Name;
use serde_json::json;

use crate::cli::backup::read_backup;
use crate::cli::current_set_plan::inherit_approvers;
use crate::cli::documents::read_manifest_in_force;
use crate::cli::hsm_check::{self, HsmChecker};
use crate::cli::last_attempt_policy;
use crate::cli::plan_file::{PlanFile, print_notices, read_public_files};
use crate::cli::state_path_args::find_hsm_config;
use crate::keys::{check_plugin, paper};
use crate::terminal::screens;

/// Write a commented plan to standard output.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony plan --authority east --m 2 --holder-pub a.holder.pub \
                  --holder-pub b.holder.pub --holder-pub c.holder.pub > plan.toml"
)]
pub struct CeremonyPlanArgs {
    /// The name of the D-TA.
    #[arg(long, value_name = "NAME")]
    authority: Name,
    /// How many holders are needed to unlock.
    #[arg(long)]
    m: u8,
    /// A holder's public file; once for each holder, in the order of their shares.
    #[arg(
        long = "holder-pub",
        value_name = "FILE",
        required_unless_present = "recovers"
    )]
    holders: Vec<PathBuf>,
    /// How many admin holders are needed to reconstruct the HSM's security officer PIN.
    #[arg(long, value_name = "M", requires = "admin")]
    admin_m: Option<u8>,
    /// An admin holder's public file; once for each, in the order of their shares.
    #[arg(long = "admin-pub", value_name = "FILE", requires = "admin_m")]
    admin: Vec<PathBuf>,
    /// How many holders of the recovery quorum are needed to recover without the HSM.
    #[arg(long, value_name = "M", requires = "domain")]
    domain_m: Option<u8>,
    /// The public key file of a holder in the recovery quorum; repeat for each holder, in the order of their shares.
    #[arg(long = "domain-pub", value_name = "FILE", requires = "domain_m")]
    domain: Vec<PathBuf>,
    /// An approver's public file, from `dta holder new`. Pass at least two, or none.
    #[arg(long = "approver-pub", value_name = "FILE")]
    approvers: Vec<PathBuf>,
    /// For a reshare: name no approvers. By default the plan keeps those of the D-TA on this machine. They must approve
    /// it in any case.
    #[arg(long, requires = "succeeds", conflicts_with_all = ["approvers", "recovers", "follows", "admin"])]
    no_approvers: bool,
    /// The machine's hsm.toml, which names the token. The token is tested as in `dta hsm check`. If the file sets
    /// token_serial, the token need not be reachable.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["InstanceArgs", "root"], help_heading = cli_support::BY_PATH_HEADING)]
    hsm_config: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
    /// For a plan with admin holders: the token's current SO PIN, which is used to test the security officer's
    /// permissions.
    #[arg(
        long,
        value_name = "FILE",
        requires = "admin",
        conflicts_with_all = ["follows", "succeeds", "recovers"]
    )]
    so_pin_file: Option<PathBuf>,
    /// Try a PIN even if the token reports that only one attempt is left.
    #[arg(long)]
    spend_last_try: bool,
    /// For a reshare: the current manifest, as a file or a hash.
    #[arg(long, value_name = "MANIFEST", conflicts_with_all = ["follows", "admin"])]
    succeeds: Option<String>,
    /// For a recovery: the backup file. The plan keeps the backup's suites. It also keeps the unlock holders, unless
    /// you pass --holder-pub.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["succeeds", "admin", "domain"])]
    recovers: Option<PathBuf>,
    /// To replace the admin holders: identifies the current admin set. Pass its id, one of its share files, or the
    /// manifest that lists it.
    #[arg(long, value_name = "ADMIN-SET", requires = "admin")]
    follows: Option<String>,
}

/// Check a plan, and list every mistake by line and field.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta ceremony check plan.toml\n  \
    dta ceremony check reshare.toml --instance east",
 mut_arg("instance", |flag| flag.help("Also ask this D-TA whether it would accept the plan for a reshare")))]
pub struct CheckPlanArgs {
    /// The plan.
    plan: PathBuf,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(crate) fn run_plan(args: CeremonyPlanArgs) -> Result {
    let holders = read_public_files(&args.holders)?;
    let admin = read_public_files(&args.admin)?;
    let domain = read_public_files(&args.domain)?;
    let approvers = read_public_files(&args.approvers)?;
    let token = choose_token(&args)?;

    let input = PlanTemplateInput {
        authority: &args.authority,
        m: args.m,
        holders: &holders,
        admin: args
            .admin_m
            .map(|m| TemplateHolderSet { m, holders: &admin }),
        domain: args.domain_m.map(|m| TemplateHolderSet {
            m,
            holders: &domain,
        }),
        approvers: &approvers,
        token: &token,
    };

    let text = match args.recovers.as_deref().map(read_backup).transpose()? {
        Some(backup) => {
            let before = backup.chain().current();
            let staying = if holders.is_empty() {
                plan_from_set(&before.unlock, 1)?.holders
            } else {
                Vec::new()
            };
            successor_template(input, before, &staying)
        }
        None => plan::template(input),
    };
    let mut text = text.map_err(|error| {
        let remedy = error.remedy();
        Error::new(ExitKind::Usage, error).with_remedy(remedy)
    })?;

    let before = predecessor(&args)?;
    if let Some(PlanPredecessor::Manifest(hash)) = before
        && approvers.is_empty()
        && !args.no_approvers
    {
        // A plan may also be written far from its D-TA.
        let socket = OperatorSocketArgs::from_instance(args.instance.clone());
        if let Ok(chain) = manifest_chain(&socket)
            && chain.current().hash() == hash
        {
            inherit_approvers(&mut text, &socket, &chain)?;
        }
    }

    match before {
        Some(before) => print!("{}", before.add_to_template(&text)),
        None => print!("{text}"),
    }
    Ok(())
}

fn predecessor(args: &CeremonyPlanArgs) -> Result<Option<PlanPredecessor>> {
    if let Some(named) = &args.succeeds {
        let hash = named
            .parse()
            .or_else(|_| read_manifest_in_force(named.as_ref()).map(|manifest| manifest.hash()));
        return Ok(Some(PlanPredecessor::Manifest(hash?)));
    }

    let Some(named) = &args.follows else {
        return Ok(None);
    };
    let share = || Some(paper::parse_file_name(Path::new(named).file_name()?.to_str()?)?.set_id);
    if let Some(id) = named.parse().ok().or_else(share) {
        return Ok(Some(PlanPredecessor::AdminSet(id)));
    }

    match read_manifest_in_force(named.as_ref())?.admin {
        Some(set) => Ok(Some(PlanPredecessor::AdminSet(set.set_id()))),
        None => Err(
            Error::new(ExitKind::Refused, format!("{named} names no admin set"))
                .remedy_is("pass the id that `dta ceremony admin status` shows"),
        ),
    }
}

pub(crate) fn run_check(args: CheckPlanArgs) -> Result {
    let file = PlanFile::read(&args.plan)?;
    let any = file.any_plan(is_json())?;
    print_notices(file.notice().as_slice());

    let plan = match any {
        AnyPlan::Ceremony(plan) => *plan,
        AnyPlan::Hsm(plan) => return report_hsm_plan(&args, &plan),
    };
    if args.socket.is_given() {
        let plan = file.text;
        let _: StatusReport = args.socket.call(OperatorOp::ReshareCheck { plan })?;
    }

    if is_json() {
        let notices = [plan.notices(), plugin_notices(&plan)?].concat();
        let size = |set: &HolderSetPlan| json!({"m": set.threshold.m(), "n": set.threshold.n()});
        return print_json(&json!({
            "plan": plan.hash.to_string(),
            "authority": plan.authority,
            "m": plan.unlock.threshold.m(),
            "n": plan.unlock.threshold.n(),
            "admin": plan.admin.as_ref().map(size),
            "domain": plan.domain.as_ref().map(size),
            "words": fingerprint::from_hash(plan.hash.as_bytes()),
            "succeeds": plan.succeeds,
            "follows": plan.follows,
            "approvals_needed": plan.approval.as_ref().map_or(0, |approval| approval.m),
            "notices": notices,
            "mistakes": [],
        }));
    }

    print_checked_plan(&args.plan, &plan)
}

/// Shows the plan that was read from `file`, with its fingerprint.
pub fn print_checked_plan(file: &Path, plan: &CeremonyPlan) -> Result {
    let notices = [plan.notices(), plugin_notices(plan)?].concat();
    step_log::print_step("", &format!("{}: no mistakes", file.display()));
    print_notices(&notices);
    screens::print(&summary(plan));
    Ok(())
}

/// Shows the people of a plan that is not final, so that its fingerprint would be of no use.
pub fn print_plan_draft(plan: &CeremonyPlan) -> Result {
    print_notices(&[plan.notices(), plugin_notices(plan)?].concat());
    screens::print(&holder::plan_approval::people_and_token(plan));
    Ok(())
}

/// Has each holder's plugin encrypt a test text. A missing plugin is only a notice, because reviewers check on their
/// own machines, and a remote holder needs none here.
fn plugin_notices(plan: &CeremonyPlan) -> Result<Vec<String>> {
    let mut notices = Vec::new();
    for holder in plan.holders() {
        match check_plugin(&holder.name, &holder.recipient) {
            Err(error) if error.lacks_plugin() => notices.push(format!(
                "The plugin of {0} is not on this machine's PATH, so {0} cannot receive the share here, and the \
                 recipient was not checked.",
                holder.name
            )),
            tried => tried?,
        }
    }
    Ok(notices)
}

fn report_hsm_plan(args: &CheckPlanArgs, plan: &HsmChangePlan) -> Result {
    if args.socket.is_given() {
        return Err(cli_support::ignored_args::error(
            "--instance, --root or --socket",
            "for a change of HSMs",
        ));
    }

    if is_json() {
        return print_json(&json!({
            "plan": plan.hash.to_string(),
            "authority": plan.authority,
            "change": plan.change.as_str(),
            "token_label": plan.token.label,
            "token_serial": plan.token.serial,
            "words": fingerprint::from_hash(plan.hash.as_bytes()),
            "succeeds": plan.succeeds,
            "approvals_needed": plan.approval.as_ref().map_or(0, |approval| approval.m),
            "notices": plan.notices(),
            "mistakes": [],
        }));
    }

    print_wrapped("", &format!("{}: no mistakes", args.plan.display()));
    print_notices(&plan.notices());
    screens::print(&hsm_summary(plan));
    Ok(())
}

fn choose_token(args: &CeremonyPlanArgs) -> Result<PlannedHsmToken> {
    let file = match &args.hsm_config {
        Some(file) => file.clone(),
        None => find_hsm_config(&args.instance)?,
    };
    let config = hsm::Config::read(&file)?;

    let untried = |label, serial| PlannedHsmToken {
        label,
        serial,
        seal: SealMechanism::AesGcm,
    };
    // A later admin set creates no keys, and may be planned when the user PIN is lost.
    if let (Some(_), Some(serial)) = (&args.follows, config.listed_serial()) {
        return Ok(untried(config.token_label, serial));
    }

    let checker = match (
        HsmChecker::begin(&file, last_attempt_policy(args.spend_last_try)),
        config.listed_serial(),
    ) {
        (Ok(checker), _) if args.follows.is_some() => {
            return Ok(untried(checker.info.label, checker.info.serial));
        }
        (Ok(checker), _) => checker,
        (Err(error), Some(serial)) => {
            terminal_io::print_diagnostic(
                "note: ",
                &format!(
                    "could not test the HSM ({error}); run `dta hsm check` before the holders arrive"
                ),
            );
            return Ok(untried(config.token_label, serial));
        }
        (Err(error), None) => {
            let instead = "if you do not have root access, ask an administrator to set `token_serial` in hsm.toml";
            let remedy = error
                .remedy()
                .map_or_else(|| instead.to_owned(), |first| format!("{first}; {instead}"));
            return Err(base::Error::from(error).remedy_is(remedy));
        }
    };

    let so_pin = hsm_check::read_so_pin(args.so_pin_file.as_deref())?;
    let mut capabilities = checker.check_as_user();
    if args.admin_m.is_some() {
        checker.check_as_officer(&mut capabilities, so_pin.as_ref());
    }
    hsm_check::choose_token(checker.info, &capabilities)
}
