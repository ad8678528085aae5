//! Drafts and confirms the plan of an initial key ceremony or a recovery: who unlocks, who can recover, and who
//! approves.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed, usage};
use base::files::{self, FileVisibility};
use ceremony::cli::plan_file::{PlanFile, print_notices, read_approvals, read_public_files};
use ceremony::cli::{current_set_plan, records};
use ceremony::keys::public_path;
use ceremony::recover::check_plan;
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{self, AwaitedParty};
use cli_support::step_log;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use cli_support::{Instance, ServerRole};
use operator_protocol::approval::TooFewApprovals;
use operator_protocol::holder::HolderName;
use operator_protocol::plan::template::write_approval;
use operator_protocol::plan::{ApprovalPlan, CeremonyPlan, HolderSetPlan};
use quorum::{HolderKey, Manifest, ManifestChain, SetKind};

use crate::facts;
use crate::setup_args::flag_or_prompt;
use crate::steps::DtaSubprocess;

const HOLDERS: RequiredInput = RequiredInput {
    what: "the holders",
    remedy: "pass --holder-pub for each holder, or --plan",
};
const QUORUM: RequiredInput = RequiredInput {
    what: "the number of holders who are needed",
    remedy: "pass --m, and --domain-m for a recovery quorum",
};

#[derive(Debug, Default, PartialEq, clap::Args)]
pub(crate) struct ParticipantArgs {
    /// The public key file that a holder has created with `dta holder new`; repeat for each holder.
    #[arg(long = "holder-pub", value_name = "FILE")]
    pub(crate) holders: Vec<PathBuf>,
    /// Generate this holder's key in the current directory, for example for a trial; repeat for several.
    #[arg(long = "new-holder", value_name = "NAME")]
    pub(crate) new_holders: Vec<HolderName>,
    /// How many holders are needed to unlock.
    #[arg(long)]
    pub(crate) m: Option<u8>,
    /// The public key file of a holder in the recovery quorum, which recovers the D-TA if its HSM is lost;
    /// repeat for each holder.
    #[arg(long = "domain-pub", value_name = "FILE")]
    pub(crate) domain: Vec<PathBuf>,
    /// How many holders of the recovery quorum are needed to recover the D-TA.
    #[arg(long, value_name = "M", requires = "domain")]
    pub(crate) domain_m: Option<u8>,
    /// The public key file of an approver, who signs the plan before it is carried out. Repeat for each approver; at
    /// least two are required.
    #[arg(long = "approver-pub", value_name = "FILE")]
    pub(crate) approvers: Vec<PathBuf>,
    /// For a plan with approvers: an approval, or a directory of them; repeat for several [default: this directory].
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(crate) approvals: Vec<PathBuf>,
}

impl ParticipantArgs {
    /// Refuses flags that name other people than those in force. `approval` is that of the latest plan.
    pub(super) fn ensure_in_force(
        &self,
        manifest: &Manifest,
        approval: Option<&ApprovalPlan>,
    ) -> Result {
        // The keys that an earlier run has generated may be in another directory, so their names stand for them.
        let roster = manifest.unlock.roster();
        let is_generated = |name: &str| self.new_holders.iter().any(|new| new.as_str() == name);
        let others = roster
            .iter()
            .filter(|holder| !is_generated(holder.name.as_str()));
        let others = Vec::from_iter(others.map(|holder| holder.sign_key));
        let has_holders = self.holders.is_empty() && self.new_holders.is_empty()
            || others.len() + self.new_holders.len() == roster.len()
                && have_keys(&self.holders, &others)?;

        let domain = manifest.set(SetKind::Domain).map(|set| {
            let keys = set.roster().iter().map(|holder| holder.sign_key);
            (set.threshold().m(), keys.collect())
        });
        let m = manifest.unlock.threshold().m();
        let Some(flag) = self.contradicting_flag(has_holders, m, domain, approval)? else {
            return Ok(());
        };

        let names = Vec::from_iter(roster.iter().map(|holder| holder.name.as_str()));
        Err(conflict(format!(
            "this D-TA does not match {flag}; {} holders unlock it: {}",
            manifest.unlock.threshold(),
            names.join(", ")
        ))
        .remedy_is(
            "correct or omit that flag; only a reshare changes the holders and the approvers",
        ))
    }

    /// The first flag that names other people than these. `domain` is the recovery quorum's threshold and keys.
    fn contradicting_flag(
        &self,
        has_holders: bool,
        m: u8,
        domain: Option<(u8, Vec<HolderKey>)>,
        approval: Option<&ApprovalPlan>,
    ) -> Result<Option<&'static str>> {
        let (domain_m, domain) = domain.unzip();
        let has_domain =
            self.domain.is_empty() || have_keys(&self.domain, &domain.unwrap_or_default())?;
        let approvers = approval.iter().flat_map(|approval| &approval.approvers);
        let approvers = Vec::from_iter(approvers.map(|approver| approver.sign_key));
        let has_approvers = self.approvers.is_empty() || have_keys(&self.approvers, &approvers)?;

        let flags = [
            ("--holder-pub or --new-holder", has_holders),
            ("--m", self.m.is_none_or(|given| given == m)),
            ("--domain-pub", has_domain),
            (
                "--domain-m",
                self.domain_m.is_none() || self.domain_m == domain_m,
            ),
            ("--approver-pub", has_approvers),
            (
                "--approval",
                self.approvals.is_empty() || approval.is_some(),
            ),
        ];
        Ok(flags.into_iter().find(|(_, fits)| !fits).map(|it| it.0))
    }
}

/// Whether the public files have exactly these distinct keys, in any order.
fn have_keys(files: &[PathBuf], keys: &[HolderKey]) -> Result<bool> {
    let given = read_public_files(files)?;
    let is_given = |key: &HolderKey| given.iter().any(|public| public.sign_key == *key);
    Ok(given.len() == keys.len() && keys.iter().all(is_given))
}

pub(crate) struct CeremonyPlanner<'a> {
    pub(crate) instance: &'a Instance,
    pub(crate) args: &'a ParticipantArgs,
    pub(crate) file: &'a Path,
    /// The passphrase file of each new holder, unless they type their passphrase.
    pub(crate) passphrases: &'a [PathBuf],
    /// Whether the operator has passed `--yes`.
    pub(crate) yes: bool,
    /// `None` for an initial key ceremony.
    pub(crate) recovery: Option<RecoveryTarget<'a>>,
}

/// The D-TA that a plan recovers.
#[derive(Clone, Copy)]
pub(crate) struct RecoveryTarget<'a> {
    pub(crate) backup: &'a Path,
    pub(crate) chain: &'a ManifestChain,
    /// Whether `--no-approvers` is given.
    pub(crate) drops_approvers: bool,
    /// Whether the D-TA has approvers. `None` if no log at hand records that.
    pub(crate) has_approvers: Option<bool>,
}

impl CeremonyPlanner<'_> {
    /// Writes the plan unless it exists, shows it, and asks whether to carry it out. Returns its approvals.
    pub(crate) fn confirm_plan(&self) -> Result<Vec<PathBuf>> {
        let shown = self.file.display();
        self.write_unless_exists()?;

        let file = PlanFile::read(self.file)?;
        let plan = file.plan(false)?;

        if let Some(recovery) = self.recovery
            && let Err(error) = check_plan(&plan, recovery.chain.current())
        {
            let fix = error.remedy().unwrap_or("fix the plan");
            let remedy = format!("{fix}. To generate a new plan, remove {shown}");
            return Err(error.remedy_is(remedy));
        }

        terminal_io::mirror_until_prompt(!self.yes);
        print_notices(file.notice().as_slice());
        ceremony::command::print_checked_plan(self.file, &plan)?;
        let approvals = self.collect_approvals(&plan)?;

        let (question, again, for_others) = match self.recovery {
            None => (
                Question::Initialise,
                format!("`dta init {}`", self.instance.name),
                format!(
                    "To split the HSM's SO PIN among holders (an admin set), answer no, and regenerate {shown} with `dta ceremony plan`."
                ),
            ),
            Some(_) => (
                Question::Recover,
                "the same command".to_owned(),
                format!(
                    "All holders must be present. To choose other holders, answer no, remove {shown}, and pass --holder-pub for each."
                ),
            ),
        };

        print_wrapped(
            "",
            "Each holder now checks that the six words under their name are their own.",
        );
        if self.recovery.is_none() && self.instance.is_trial() {
            // A trial's token has no security officer whose PIN is worth splitting.
            step_log::print_step("", &for_others);
        } else {
            print_wrapped("", &for_others);
        }
        confirm(
            self.yes,
            question,
            &format!(
                "run {again} to be asked again; to use a different plan, edit or remove {shown} first"
            ),
        )?;

        // The ceremony reads the file again, and the question may have been open for long.
        if PlanFile::read(self.file)?.text != file.text {
            return Err(conflict(format!("{shown} has changed since it was shown"))
                .remedy_is(format!("run {again} to review the changed plan")));
        }
        Ok(approvals)
    }

    pub(crate) fn write_unless_exists(&self) -> Result {
        if facts::exists(self.file)? {
            return self.ensure_flags_match_plan(
                "remove the plan file. To use the existing plan instead, omit the flags that specify holders or approvers",
            ).map(drop);
        }
        files::create(self.file, &self.draft()?, FileVisibility::Public)?;
        Ok(())
    }

    /// Refuses flags that contradict the plan. Returns the plan.
    pub(crate) fn ensure_flags_match_plan(&self, remedy: &str) -> Result<CeremonyPlan> {
        let plan = PlanFile::read(self.file)?.plan(false)?;
        let args = self.args;
        let generated = args
            .new_holders
            .iter()
            .map(|name| public_path(Path::new(""), name));
        let holders = Vec::from_iter(args.holders.iter().cloned().chain(generated));

        let keys_of =
            |set: &HolderSetPlan| Vec::from_iter(set.holders.iter().map(|it| it.sign_key));
        // A new holder whose key has yet to be generated is not in the plan.
        let has_holders =
            holders.is_empty() || have_keys(&holders, &keys_of(&plan.unlock)).unwrap_or(false);
        let domain = (plan.domain.as_ref()).map(|set| (set.threshold.m(), keys_of(set)));

        let m = plan.unlock.threshold.m();
        match args.contradicting_flag(has_holders, m, domain, plan.approval.as_ref())? {
            Some(flag) => Err(conflict(format!(
                "the plan in {} does not match {flag}",
                self.file.display()
            ))
            .remedy_is(remedy)),
            None => Ok(plan),
        }
    }

    /// Refuses to go on until enough approvers have signed.
    fn collect_approvals(&self, plan: &CeremonyPlan) -> Result<Vec<PathBuf>> {
        let mut given = self.args.approvals.clone();
        if plan.approval.is_none() {
            return match given.is_empty() {
                true => Ok(given),
                false => Err(usage(
                    "the plan names no approvers, so --approval cannot take effect",
                )),
            };
        }

        if given.is_empty() {
            given.push(".".into());
        }

        let shown = self.file.display();
        let plan = PlanFile::read_approved(self.file, &given)?.plan(false)?;
        read_approvals(&given, &plan).map_err(|error| {
            let error = match error.downcast_ref::<TooFewApprovals>() {
                Some(too_few) => self.wait_for_approvers(&plan, too_few),
                None => error,
            };
            error.remedy_is(format!(
                "send {shown} to the approvers, who each run `dta ceremony approve {shown} --holder-key FILE`. Put their \
                 .approval files into this directory, and run the same command again"
            ))
        })?;
        Ok(given)
    }

    fn wait_for_approvers(&self, plan: &CeremonyPlan, too_few: &TooFewApprovals) -> base::Error {
        let approvers = plan
            .approval
            .iter()
            .flat_map(|approval| &approval.approvers);
        let missing =
            approvers.filter(|approver| !too_few.given.contains(&approver.name.to_name()));
        output::waiting(
            AwaitedParty::Approvers,
            &Vec::from_iter(missing.map(|approver| approver.name.as_str())),
            serde_json::json!({ "plan": self.file }),
            too_few.to_string(),
        )
    }

    fn draft(&self) -> Result<Vec<u8>> {
        let plan = match self.recovery {
            None => self.init_plan_command()?,
            Some(RecoveryTarget { backup, chain, .. }) => {
                let manifest = chain.current();
                let m = self.args.m.unwrap_or(manifest.unlock.threshold().m());
                DtaSubprocess::new("ceremony plan")?
                    .with("--authority", [manifest.authority.as_str()])
                    .with("--recovers", [backup])
                    .with("--m", [m.to_string()])
                    .with("--holder-pub", &self.args.holders)
            }
        };

        let mut approvers = self.args.approvers.clone();
        let is_open = approvers.is_empty() && !self.recovery.is_some_and(|it| it.drops_approvers);
        let kept = match self.recovery {
            Some(recovery) if is_open => self.approvers_to_keep(recovery)?,
            _ => None,
        };

        if self.is_interactive() && is_open && kept.is_none() {
            print_wrapped(
                "",
                "Approvers sign the plan to confirm its holders. Name at least two, or none.",
            );
            approvers = self.ask_for_people("approver", 2, true)?;
        }

        let plan = plan
            .with("--approver-pub", approvers)
            .with("--hsm-config", [self.instance.config_file(ServerRole::Hsm)]);
        let mut text = String::from_utf8(plan.output()?).map_err(failed)?;
        if let Some(approval) = &kept {
            write_approval(&mut text, approval);
        }
        Ok(text.into_bytes())
    }

    /// A recovery keeps the approvers of the last plan, unless a person says otherwise.
    fn approvers_to_keep(&self, recovery: RecoveryTarget<'_>) -> Result<Option<ApprovalPlan>> {
        let chain = recovery.chain;
        let instance = Some(self.instance);
        let directory = tempfile::tempdir().map_err(failed)?;
        crate::backup::unpack_records(recovery.backup, directory.path())?;
        let records = records::read(directory.path(), instance, chain)?;
        let last = current_set_plan::find(&records, instance, chain);

        if last.is_none() && recovery.has_approvers != Some(false) {
            let lost = "cannot find the last plan, so the recovery would drop any approvers that this D-TA has";
            if !self.is_interactive() {
                return Err(usage(lost).remedy_is(
                    "put the plan of the latest ceremony into this directory, or pass --approver-pub for each \
                     approver, or pass --no-approvers",
                ));
            }
            let note = format!(
                "{lost}. Name them again, or put that plan into this directory and begin again."
            );
            print_wrapped("note: ", &note);
        }
        let Some(approval) = last.and_then(|plan| plan.approval) else {
            return Ok(None);
        };
        let names = Vec::from_iter(approval.approvers.iter().map(|it| it.name.as_str())).join(", ");

        print_wrapped(
            "",
            &format!(
                "The approvers are {names}. {} of them must sign this plan too.",
                approval.m
            ),
        );
        let are_replaced = self.is_interactive()
            && terminal_io::ask_yes("Name other approvers, or none? Enter keeps these.")?;
        Ok((!are_replaced).then_some(approval))
    }

    /// Whether to ask about the optional parts of a plan.
    fn is_interactive(&self) -> bool {
        !self.yes && terminal_io::can_ask()
    }

    fn init_plan_command(&self) -> Result<DtaSubprocess> {
        let args = self.args;
        let mut holders = args.holders.clone();
        let mut passphrases = self.passphrases.iter();
        for name in &args.new_holders {
            holders.push(self.new_holder(name, passphrases.next())?);
        }
        if holders.is_empty() {
            HOLDERS.ensure_can_ask()?;
            print_wrapped(
                "",
                "Each holder generates a key on their own machine, with `dta holder new NAME`, and sends you \
                 NAME.holder.pub. For a trial, type a name in place of a file.",
            );
            holders = self.ask_for_people("holder", 1, false)?;
        }
        let m = ask_threshold(args.m, holders.len(), "holders are needed to unlock it")?;

        let mut domain = args.domain.clone();
        if self.is_interactive() && domain.is_empty() {
            print_wrapped(
                "",
                "Recovery holders (the recovery quorum) restore the D-TA when its HSM breaks.",
            );
            domain = self.ask_for_people("recovery holder", 1, true)?;
        }

        let mut domain_m = None;
        if !domain.is_empty() {
            let what = "recovery holders are needed to recover it";
            domain_m = Some(ask_threshold(args.domain_m, domain.len(), what)?);
        }

        Ok(DtaSubprocess::new("ceremony plan")?
            .with("--authority", [&self.instance.name])
            .with("--m", [m])
            .with("--holder-pub", holders)
            .with("--domain-m", domain_m)
            .with("--domain-pub", domain))
    }

    /// Asks for the public files of at least `min` people.
    fn ask_for_people(&self, who: &str, min: usize, is_optional: bool) -> Result<Vec<PathBuf>> {
        let mut people = Vec::new();
        loop {
            let end = match people.len() {
                0 if is_optional => " (Enter: none)",
                count if count >= min => " (Enter: no more)",
                _ => "",
            };
            let prompt = format!("public file of {who} {}{end}: ", people.len() + 1);
            let typed = terminal_io::ask_path(&prompt, HOLDERS)?;

            let before = read_public_files(&people)?;
            match typed.parse::<HolderName>() {
                _ if typed.is_empty() && !end.is_empty() => return Ok(people),
                _ if typed.is_empty() => {}
                Ok(name) if !typed.contains('.') && !facts::is_file(Path::new(&typed))? => {
                    let public = public_path(Path::new(""), &name);
                    let question = match facts::exists(&public)? {
                        true => format!("{} already exists. Use that key?", public.display()),
                        false => format!("Generate a key for {name} on this machine?"),
                    };
                    if terminal_io::ask_yes(&question)? {
                        people.push(self.new_holder(&name, None)?);
                    }
                }
                _ if !ceremony::terminal::prompts::check_typed_path(&typed) => {}
                _ => match read_public_files(&[PathBuf::from(&typed)]) {
                    Ok(_) => people.push(typed.into()),
                    Err(error) => {
                        terminal_io::print_error(&base::error::error_chain(&error), error.remedy())
                    }
                },
            }

            // The plan would refuse a repeated person too, but only once it is written.
            for new in read_public_files(&people[before.len()..])? {
                if before.iter().any(|earlier| earlier.name == new.name) {
                    terminal_io::print_error(
                        &format!("you have named {} already", new.name),
                        Some("name somebody else"),
                    );
                    people.pop();
                }
            }
        }
    }

    /// Generates a holder's key unless an earlier run has done so, and returns the public file.
    fn new_holder(&self, name: &HolderName, passphrase: Option<&PathBuf>) -> Result<PathBuf> {
        let public = public_path(Path::new(""), name);
        if facts::exists(&public)? {
            let note = format!("{name} uses the existing key in {}.", public.display());
            print_wrapped("note: ", &note);
        } else {
            let new = DtaSubprocess::new("holder new")?.arg(name.as_str());
            new.with("--passphrase-file", passphrase).run()?;
        }
        Ok(public)
    }
}

/// How many of `n` people are needed. `what` ends the question.
fn ask_threshold(given: Option<u8>, n: usize, what: &str) -> Result<String> {
    let majority = n / 2 + 1;
    let m = flag_or_prompt(
        given.map(usize::from).or((n == 1).then_some(1)),
        &format!("how many of the {n} {what} [{majority}]: "),
        QUORUM,
        |text| match text.parse() {
            _ if text.is_empty() => Ok(majority),
            Ok(m) if (1..=n).contains(&m) => Ok(m),
            _ => Err(format!("expected a number from 1 to {n}")),
        },
    );
    m.map(|m| m.to_string())
}
