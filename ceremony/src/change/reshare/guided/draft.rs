//! Turns the flags that name a change into a plan, starting from the current manifest.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, refused, usage};
use base::plural::pluralise;
use cli_support::operator_client::OperatorSocketArgs;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::template::{
    successor_template, with_copies, with_line, write_approval,
};
use operator_protocol::plan::{
    CeremonyPlan, HolderSetPlan, PlanTemplateInput, PlannedHolder, PlannedHsmToken,
    TemplateHolderSet, parse_plan,
};
use operator_protocol::records::current_set_position;
use operator_protocol::role_separation::plan_from_set;
use quorum::{Manifest, ManifestChain};

use crate::cli::plan_file::{PlanFile, read_public_files};
use crate::cli::{current_set_plan, records};

// What a reshare changes. A doc comment would become the command's help.
#[derive(Debug, Default, clap::Args)]
pub(super) struct HolderChangeArgs {
    /// A holder who leaves; repeat for several.
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
    /// The public key file that a new holder has created with `dta holder new` or the holder's page; repeat for several.
    #[arg(long, value_name = "FILE")]
    add: Vec<PathBuf>,
    /// How many holders are needed to unlock [default: as many as now].
    #[arg(long, visible_alias = "threshold", value_parser = clap::value_parser!(u8).range(1..))]
    m: Option<u8>,
    /// Replace the recovery quorum: the public key file of one of its holders; repeat for each, also for those who stay.
    #[arg(long = "domain-pub", value_name = "FILE", requires = "domain_m")]
    domain: Vec<PathBuf>,
    /// How many holders of the new recovery quorum are needed to recover the D-TA.
    #[arg(long, value_name = "M", requires = "domain")]
    domain_m: Option<u8>,
    /// Replace the approvers: the public key file of one of them; repeat for each, also for those who stay.
    #[arg(long = "approver-pub", value_name = "FILE")]
    approvers: Vec<PathBuf>,
    /// Name no approvers in the plan. The current ones must approve that.
    #[arg(long, conflicts_with = "approvers")]
    no_approvers: bool,
    /// Make the backups from before the last reshare impossible to restore, and so erase the retired master keys in them.
    #[arg(long)]
    forget_earlier_backups: bool,
    /// The plan of the latest ceremony, which lists the approvers [default: the one in the D-TA's records].
    #[arg(long, value_name = "FILE")]
    last_plan: Option<PathBuf>,
}

/// The unlock set that the flags ask for.
struct NewUnlockSet {
    m: u8,
    staying: Vec<PlannedHolder>,
    joining: Vec<HolderPublicKeys>,
}

impl HolderChangeArgs {
    /// Whether no flag names a change.
    pub(super) fn is_empty(&self) -> bool {
        self.remove.is_empty()
            && self.add.is_empty()
            && self.m.is_none()
            && self.domain.is_empty()
            && self.keeps_approvers()
            && !self.forget_earlier_backups
    }

    fn keeps_approvers(&self) -> bool {
        self.approvers.is_empty() && !self.no_approvers
    }

    /// The text of a valid plan that makes this change and no other.
    pub(super) fn draft(
        &self,
        socket: &OperatorSocketArgs,
        chain: &ManifestChain,
    ) -> Result<String> {
        let current = chain.current();
        let unlock = self.unlock_set(current)?;
        self.ensure_spare_holder(&unlock, current)?;
        let domain = read_public_files(&self.domain)?;
        let approvers = read_public_files(&self.approvers)?;

        // A reshare gives every HSM a new seal key, whichever of them its plan names.
        let hsm = current.hsm_keys.first().expect("a manifest has an HSM");
        let input = PlanTemplateInput {
            authority: &current.authority,
            m: unlock.m,
            holders: &unlock.joining,
            admin: None,
            domain: self.domain_m.map(|m| TemplateHolderSet {
                m,
                holders: &domain,
            }),
            approvers: &approvers,
            token: &PlannedHsmToken {
                label: hsm.token_label.to_string(),
                serial: hsm.hsm.to_string(),
                seal: hsm.seal.mechanism(),
            },
        };
        let mut text = successor_template(input, current, &unlock.staying).map_err(|error| {
            let remedy = error.remedy();
            usage(error).with_remedy(remedy)
        })?;

        if let Some(last) = self.last_plan(socket, chain)? {
            if last.unlock.copies > 1 {
                text = with_copies(&text, last.unlock.copies);
            }
            if let Some(approval) = last.approval.filter(|_| self.keeps_approvers()) {
                write_approval(&mut text, &approval);
            }
        }

        if self.forget_earlier_backups {
            text = with_line(
                &text,
                &format!(
                    "forget_backups_before = {}",
                    current.unlock.epoch().number()
                ),
            );
        }

        // Nobody has seen this text, so its line numbers would not help.
        parse_plan(&text).map_err(|mistakes| {
            let mistakes = Vec::from_iter(mistakes.0.iter().map(|it| format!("`{}` {}", it.field, it.message)));
            usage(format!("these people do not make a valid plan: {}", mistakes.join("; ")))
                .remedy_is("give each role to a different person, or write the plan by hand with `dta ceremony plan`")
        })?;
        Ok(text)
    }

    /// The plan that dealt the current shares. Approvers are never dropped for want of it.
    fn last_plan(
        &self,
        socket: &OperatorSocketArgs,
        chain: &ManifestChain,
    ) -> Result<Option<CeremonyPlan>> {
        let given = self.last_plan.as_deref();
        let records = records::fetch(socket, chain, given.as_slice())?;
        let transcript = records.signed(chain, current_set_position(chain));

        if let Some(file) = given {
            // A missing or unreadable file has an error of its own.
            PlanFile::read(file)?;
            let plan = current_set_plan::read_matching(file, chain, transcript.map(|it| it.plan));
            return plan.map(Some).ok_or_else(|| {
                let shown = file.display();
                refused(format!(
                    "{shown} is not the plan that created the current shares"
                ))
                .remedy_is(
                    "name the plan of the latest ceremony (initialisation, reshare or recovery)",
                )
            });
        }

        let plan = current_set_plan::find(&records, socket.instance()?.as_ref(), chain);
        if plan.is_none() && self.keeps_approvers() && transcript.is_none_or(|it| it.has_approvers)
        {
            return Err(usage(
                "cannot tell who the approvers are, because the D-TA's records lack the plan of the latest ceremony",
            )
            .remedy_is("pass --last-plan FILE, or --no-approvers if this D-TA has none"));
        }
        Ok(plan)
    }

    /// Refuses to use up the last spare holder of a D-TA without a recovery quorum, unless `--m` asks for that.
    fn ensure_spare_holder(&self, new: &NewUnlockSet, current: &Manifest) -> Result {
        let before = current.unlock.threshold();
        let m = new.m;
        let loses_last_spare =
            before.m() < before.n() && usize::from(m) == new.staying.len() + new.joining.len();
        let can_recover = current.domain.is_some() || self.domain_m.is_some();
        if !loses_last_spare || can_recover || self.m.is_some() {
            return Ok(());
        }

        Err(usage(format!(
            "the D-TA would need {m} of {m} holders and has no recovery quorum, so one lost share or passphrase would \
             lose every master secret"
        ))
        .remedy_is(format!(
            "name another holder with --add, or a recovery quorum with --domain-pub. To accept that risk, pass --m {m}"
        )))
    }

    /// Whether `plan` makes the change that these flags ask of the manifest `before`.
    pub(super) fn matches(&self, plan: &CeremonyPlan, before: &Manifest) -> Result<bool> {
        let unlock = self.unlock_set(before)?;
        let mut holders = unlock.staying;
        holders.extend(unlock.joining.iter().map(PlannedHolder::from_public));

        let domain = Vec::from_iter(
            read_public_files(&self.domain)?
                .iter()
                .map(PlannedHolder::from_public),
        );
        let has_domain = match (&plan.domain, self.domain_m) {
            (Some(planned), Some(m)) => is_same_set(planned, m, &domain),
            (planned, m) => planned.is_none() && m.is_none(),
        };

        let approvers = read_public_files(&self.approvers)?;
        let approvers = Vec::from_iter(approvers.iter().map(|approver| approver.sign_key));
        let planned = plan
            .approval
            .iter()
            .flat_map(|approval| &approval.approvers);
        let planned = Vec::from_iter(planned.map(|approver| approver.sign_key));
        let has_approvers = self.keeps_approvers() || is_permutation(&planned, &approvers);

        let forgets = plan.forget_backups_before.is_some() || !self.forget_earlier_backups;
        Ok(is_same_set(&plan.unlock, unlock.m, &holders) && has_domain && has_approvers && forgets)
    }

    fn unlock_set(&self, current: &Manifest) -> Result<NewUnlockSet> {
        let mut staying = plan_from_set(&current.unlock, 1)?.holders;
        let names = Vec::from_iter(staying.iter().map(|holder| holder.name.to_string()));
        for name in &self.remove {
            if !names.contains(name) {
                let message = format!(
                    "{name:?} is not one of the holders who unlock this D-TA: {}",
                    names.join(", ")
                );
                return Err(usage(message).remedy_is(
                    "pass one of these names to --remove. --domain-pub replaces the recovery quorum, and --approver-pub \
                     the approvers",
                ));
            }

            let Some(at) = staying
                .iter()
                .position(|holder| holder.name.as_str() == name)
            else {
                return Err(usage(format!("--remove names {name} twice"))
                    .remedy_is("name each holder once"));
            };
            staying.remove(at);
        }

        let joining = read_public_files(&self.add)?;
        for (at, new) in joining.iter().enumerate() {
            let name = &new.name;
            if joining[..at].iter().any(|other| other.name == *name) {
                return Err(
                    usage(format!("--add names {name} twice")).remedy_is("name each holder once")
                );
            }
            if staying.iter().any(|holder| holder.name == *name) {
                return Err(conflict(format!("{name} is a holder already")).remedy_is(format!(
                    "to give {name} a new key, also pass --remove \"{name}\". Another person needs a key with another name"
                )));
            }
        }

        let m = self.m.unwrap_or(current.unlock.threshold().m());
        let count = staying.len() + joining.len();
        if usize::from(m) > count {
            let message = format!(
                "the D-TA would have {}, but need {m} to unlock",
                pluralise(count, "holder")
            );
            return Err(usage(message).remedy_is(match count {
                0 => "name a new holder with --add".to_owned(),
                _ => {
                    format!("name more holders with --add, or pass --m with a number up to {count}")
                }
            }));
        }
        Ok(NewUnlockSet {
            m,
            staying,
            joining,
        })
    }
}

fn is_same_set(planned: &HolderSetPlan, m: u8, holders: &[PlannedHolder]) -> bool {
    planned.threshold.m() == m && is_permutation(&planned.holders, holders)
}

/// Whether `given` has the members of `distinct`, in any order.
fn is_permutation<T: PartialEq>(distinct: &[T], given: &[T]) -> bool {
    distinct.len() == given.len() && distinct.iter().all(|member| given.contains(member))
}
