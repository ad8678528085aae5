//! `dta ceremony plan` and `dta ceremony check`.

use std::path::{Path, PathBuf};

use base::seal::SealWay;
use base::{Error, Exit, Result};
use cli_support::console::{self, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::socket::SocketArgs;
use cli_support::{SiteArgs, words};
use holder::plan::{hsm_summary, summary};
use operator_protocol::apart::same_again;
use operator_protocol::operator::{Op, StatusReport};
use operator_protocol::plan::template::recovery_template;
use operator_protocol::plan::{
    self, AnyPlan, HsmPlan, Plan, Predecessor, SetPlan, TemplateInput, TemplateSet, TokenChoice,
};
use quorum::Name;
use serde_json::json;

use crate::cli::backup::read_backup;
use crate::cli::disk_args::hsm_config_of;
use crate::cli::hsm_check::{self, Trial};
use crate::cli::last_try;
use crate::cli::papers::read_manifest_in_force;
use crate::cli::plan_file::{PlanFile, print_notices, read_people};
use crate::keys::{paper, try_plugin};
use crate::terminal::screens;

/// Write a commented plan to standard output.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Example: dta ceremony plan --authority east --m 2 --holder-pub a.holder.pub \
                  --holder-pub b.holder.pub --holder-pub c.holder.pub > plan.toml"
)]
pub struct PlanArgs {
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
    /// How many domain holders are needed to recover without the HSM.
    #[arg(long, value_name = "M", requires = "domain")]
    domain_m: Option<u8>,
    /// A domain holder's public file; once for each, in the order of their shares.
    #[arg(long = "domain-pub", value_name = "FILE", requires = "domain_m")]
    domain: Vec<PathBuf>,
    /// An approver's public file, from `dta holder new`. Pass at least two, or none.
    #[arg(long = "approver-pub", value_name = "FILE")]
    approvers: Vec<PathBuf>,
    /// The machine's hsm.toml, which names the token. The token is tested as in `dta hsm check`. If the file sets
    /// token_serial, the token need not be reachable.
    #[arg(long, value_name = "FILE", conflicts_with = "SiteArgs", help_heading = cli_support::BY_PATH)]
    hsm_config: Option<PathBuf>,
    #[command(flatten)]
    site: SiteArgs,
    /// With an admin set: the token's current SO PIN, to test now what its security officer can do.
    #[arg(
        long,
        value_name = "FILE",
        requires = "admin",
        conflicts_with = "follows"
    )]
    so_pin_file: Option<PathBuf>,
    /// Try a PIN even if the token reports that only one try is left.
    #[arg(long)]
    spend_last_try: bool,
    /// For a reshare: the current manifest, as a file or a hash.
    #[arg(long, value_name = "MANIFEST", conflicts_with_all = ["follows", "admin"])]
    succeeds: Option<String>,
    /// For a recovery: the backup file. The plan keeps its suites, and without --holder-pub its unlock holders.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["succeeds", "admin", "domain"])]
    recovers: Option<PathBuf>,
    /// For a later admin set: the current admin set, as its id, one of its share files, or the manifest that names it.
    #[arg(long, value_name = "ADMIN-SET", requires = "admin")]
    follows: Option<String>,
}

/// Check a plan, and list every mistake by line and field.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta ceremony check plan.toml\n  \
    dta ceremony check reshare.toml --site east",
 mut_arg("site", |flag| flag.help("Also ask this D-TA whether it would accept the plan for a reshare")))]
pub struct CheckArgs {
    /// The plan.
    plan: PathBuf,
    #[command(flatten)]
    socket: SocketArgs,
}

pub(crate) fn run_plan(args: PlanArgs) -> Result {
    let holders = read_people(&args.holders)?;
    let admin = read_people(&args.admin)?;
    let domain = read_people(&args.domain)?;
    let approvers = read_people(&args.approvers)?;
    let token = token_of(&args)?;

    let input = TemplateInput {
        authority: &args.authority,
        m: args.m,
        holders: &holders,
        admin: args.admin_m.map(|m| TemplateSet { m, holders: &admin }),
        domain: args.domain_m.map(|m| TemplateSet {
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
                same_again(&before.unlock, 1)?.holders
            } else {
                Vec::new()
            };
            recovery_template(input, before, &staying)
        }
        None => plan::template(input),
    };
    let text = text.map_err(|error| {
        let remedy = error.remedy();
        Error::new(Exit::Usage, error).with_remedy(remedy)
    })?;

    match predecessor(&args)? {
        Some(before) => print!("{}", before.named_in(&text)),
        None => print!("{text}"),
    }

    let people = [&holders, &admin, &domain, &approvers]
        .into_iter()
        .flatten();
    if let Some(notice) = plan::notice_of_names(people.map(|person| &person.name)) {
        console::print_complaint("note: ", &notice);
    }
    Ok(())
}

fn predecessor(args: &PlanArgs) -> Result<Option<Predecessor>> {
    if let Some(named) = &args.succeeds {
        let hash = named
            .parse()
            .or_else(|_| read_manifest_in_force(named.as_ref()).map(|manifest| manifest.hash()));
        return Ok(Some(Predecessor::Manifest(hash?)));
    }

    let Some(named) = &args.follows else {
        return Ok(None);
    };
    let share = || Some(paper::copy_of(Path::new(named).file_name()?.to_str()?)?.set_id);
    if let Some(id) = named.parse().ok().or_else(share) {
        return Ok(Some(Predecessor::AdminSet(id)));
    }

    match read_manifest_in_force(named.as_ref())?.admin {
        Some(set) => Ok(Some(Predecessor::AdminSet(set.set_id()))),
        None => Err(
            Error::new(Exit::Refused, format!("{named} names no admin set"))
                .remedy_is("pass the id that `dta ceremony admin status` shows"),
        ),
    }
}

pub(crate) fn run_check(args: CheckArgs) -> Result {
    let file = PlanFile::read(&args.plan)?;
    let any = file.any_plan(is_json())?;
    if !is_json() {
        print_notices(file.notice().as_slice());
    }

    let plan = match any {
        AnyPlan::Ceremony(plan) => *plan,
        AnyPlan::Hsm(plan) => return report_hsm_plan(&args, &plan),
    };
    if args.socket.is_given() {
        let plan = file.text;
        let _: StatusReport = args.socket.call(Op::ReshareCheck { plan })?;
    }

    let mut notices = plan.notices();
    notices.extend(try_plugins(&plan)?);

    if is_json() {
        let size = |set: &SetPlan| json!({"m": set.threshold.m(), "n": set.threshold.n()});
        return print_json(&json!({
            "plan": plan.hash.to_string(),
            "authority": plan.authority,
            "m": plan.unlock.threshold.m(),
            "n": plan.unlock.threshold.n(),
            "admin": plan.admin.as_ref().map(size),
            "domain": plan.domain.as_ref().map(size),
            "words": words::of_hash(plan.hash.as_bytes()),
            "succeeds": plan.succeeds,
            "follows": plan.follows,
            "approvals_needed": plan.approval.as_ref().map_or(0, |approval| approval.m),
            "notices": notices,
            "mistakes": [],
        }));
    }

    print_wrapped("", &format!("{}: no mistakes", args.plan.display()));
    print_notices(&notices);
    screens::print(&summary(&plan));
    Ok(())
}

/// Has each holder's plugin encrypt a test text. A missing plugin is only a notice, because reviewers check on their
/// own machines, and a remote holder needs none here.
fn try_plugins(plan: &Plan) -> Result<Vec<String>> {
    let mut notices = Vec::new();
    for holder in plan.holders() {
        match try_plugin(&holder.name, &holder.recipient) {
            Err(error) if error.lacks_plugin() => notices.push(format!(
                "The plugin of {0} is not on this machine's PATH, so {0} cannot take the share here, and the \
                 recipient was not checked.",
                holder.name
            )),
            tried => tried?,
        }
    }
    Ok(notices)
}

fn report_hsm_plan(args: &CheckArgs, plan: &HsmPlan) -> Result {
    if args.socket.is_given() {
        cli_support::ignored::warn("--site, --root or --socket", "for a change of HSMs");
    }

    if is_json() {
        return print_json(&json!({
            "plan": plan.hash.to_string(),
            "authority": plan.authority,
            "change": plan.change.as_str(),
            "token_label": plan.token.label,
            "token_serial": plan.token.serial,
            "words": words::of_hash(plan.hash.as_bytes()),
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

fn token_of(args: &PlanArgs) -> Result<TokenChoice> {
    let file = match &args.hsm_config {
        Some(file) => file.clone(),
        None => hsm_config_of(&args.site)?,
    };
    let config = hsm::Config::read(&file)?;

    let untried = |label, serial| TokenChoice {
        label,
        serial,
        seal: SealWay::AesGcm,
    };
    // A later admin set creates no keys, and may be planned when the user PIN is lost.
    if let (Some(_), Some(serial)) = (&args.follows, config.listed_serial()) {
        return Ok(untried(config.token_label, serial));
    }

    let trial = match (
        Trial::begin(&file, last_try(args.spend_last_try)),
        config.listed_serial(),
    ) {
        (Ok(trial), _) if args.follows.is_some() => {
            return Ok(untried(trial.info.label, trial.info.serial));
        }
        (Ok(trial), _) => trial,
        (Err(error), Some(serial)) => {
            console::print_complaint(
                "note: ",
                &format!(
                    "could not test the HSM ({error}); run `dta hsm check` before the holders arrive"
                ),
            );
            return Ok(untried(config.token_label, serial));
        }
        (Err(error), None) => {
            let instead = "an operator without root has root set `token_serial` in hsm.toml";
            let remedy = error
                .remedy()
                .map_or_else(|| instead.to_owned(), |first| format!("{first}; {instead}"));
            return Err(base::Error::from(error).remedy_is(remedy));
        }
    };

    let so_pin = hsm_check::read_so_pin(args.so_pin_file.as_deref())?;
    let mut fitness = trial.as_user();
    if args.admin_m.is_some() {
        trial.as_officer(&mut fitness, so_pin.as_ref());
    }
    hsm_check::choose(trial.info, &fitness)
}
