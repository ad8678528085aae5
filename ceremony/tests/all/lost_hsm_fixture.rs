//! A D-TA whose HSM is lost: its backup, its recovery holders, a second token and a plan for it.

use std::fs;
use std::path::{Path, PathBuf};

use ceremony::failure::CeremonyFailure;
use ceremony::init::InitReport;
use ceremony::keys::{HolderSecrets, sharefile};
use ceremony::recover::{self, PinnedCommitments, RecoveryInputs, RecoveryReport};
use ceremony::terminal::ScriptedPrompter;
use ceremony::terminal::screens::wall_clock;
use hsm::HsmClient;
use hsm::harness::SoftHsm;
use mpin::Suite;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::plan::{self, CeremonyPlan, PlanTemplateInput};
use operator_protocol::transcript::StepRecord;
use quorum::{ManifestChain, SetKind, ShareCollector, Timestamp};
use state::backup::{BackupMetadata, StateBackup};
use state::{CustomerPolicy, NewCustomer, SealContext, SealingKey, StateDir, unwrap_k_hsm};

use crate::machine::{CeremonyMachine, duplicate_key, holder, token_of};

/// The lost D-TA of anna, bert and cleo, with the recovery holders fred, anna and gina, and everything needed to recover
/// it.
pub struct LostHsmFixture {
    pub machine: CeremonyMachine,
    pub report: InitReport,
    pub backup: StateBackup,
    /// The commitments of its master keys, by customer and version.
    pub commitments: Vec<(String, [u8; 48])>,
    /// The new token.
    pub spare: SoftHsm,
    /// The new unlock holders, nina and otto.
    pub new_holders: Vec<HolderSecrets>,
    pub plan: CeremonyPlan,
}

impl LostHsmFixture {
    pub fn new() -> Self {
        let machine = CeremonyMachine::with_sets(
            (2, &["anna", "bert", "cleo"]),
            (1, &["dora"]),
            (2, &["fred", "anna", "gina"]),
        );
        let report = machine.initialise("a").unwrap();
        let (backup, commitments) = with_customers(&machine, &report);
        let spare = SoftHsm::start();
        let new_holders = vec![holder("nina"), holder("otto")];
        let plan = plan_for(&backup, &new_holders, &spare, |text| text);
        Self {
            machine,
            report,
            backup,
            commitments,
            spare,
            new_holders,
            plan,
        }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.machine.path(name)
    }

    /// Retires the bank's first key, and backs the D-TA up again.
    pub fn retire(&mut self) {
        let mut state = StateDir::open(&self.path("a-state")).unwrap();
        let machine = &self.machine;
        let out = self.path("a-out");
        let key = sealing_key(&state, &machine.hsm.client(), &out, &machine.holders);
        let bank = "bank".parse().unwrap();
        let k1 = "k1".parse().unwrap();
        state
            .retire_master_key(&key, &bank, k1, wall_clock())
            .unwrap();
        (self.backup, self.commitments) = back_up(machine, &self.report, (&state, &key));
    }

    /// The share files of the recovery quorum: of fred, anna and gina.
    pub fn domain_shares(&self) -> Vec<PathBuf> {
        shares_of(&self.report, SetKind::Domain)
    }

    /// Everybody's keys, and the recovery shares of these (0 is fred).
    pub fn prompter(&self, shares: &[usize]) -> ScriptedPrompter<fn() -> Timestamp> {
        let files = self.domain_shares();
        self.prompter_with(shares.iter().map(|at| files[*at].clone()))
    }

    pub fn prompter_with(
        &self,
        shares: impl IntoIterator<Item = PathBuf>,
    ) -> ScriptedPrompter<fn() -> Timestamp> {
        self.prompter_that_reports(shares, |_, _| {})
    }

    /// A prompter with these shares, which calls `report` after each step.
    pub fn prompter_that_reports(
        &self,
        shares: impl IntoIterator<Item = PathBuf>,
        report: fn(&StepRecord, u32),
    ) -> ScriptedPrompter<fn() -> Timestamp> {
        let mut keys = self.machine.keys();
        keys.extend(self.new_holders.iter().map(duplicate_key));
        let clock: fn() -> Timestamp = wall_clock;
        let mut prompter = ScriptedPrompter::new(keys, clock, report);
        for share in shares {
            prompter.add_share(&share, None).unwrap();
        }
        prompter
    }

    pub fn recover(&self, name: &str) -> Result<RecoveryReport, CeremonyFailure> {
        self.recover_with(name, &mut self.prompter(&[0, 2]), |_| {})
    }

    pub fn recover_with(
        &self,
        name: &str,
        prompter: &mut ScriptedPrompter<fn() -> Timestamp>,
        change: impl FnOnce(&mut RecoveryInputs<'_>),
    ) -> Result<RecoveryReport, CeremonyFailure> {
        let hsm = self.spare.client();
        let approved = VerifiedApprovals::none();
        let pins = PinnedCommitments::default();
        let state_dir = self.path(&format!("{name}-state"));
        let out_dir = self.path(&format!("{name}-out"));
        let mut inputs = RecoveryInputs {
            plan: &self.plan,
            approved: &approved,
            backup: &self.backup,
            checkpoint: None,
            log: None,
            pins: &pins,
            hsm: &hsm,
            state_dir: &state_dir,
            out_dir: &out_dir,
            tool: "dta test",
        };
        change(&mut inputs);
        recover::run(inputs, prompter)
    }

    /// What the new holders open with the new token.
    pub fn recovered_commitments(&self, name: &str) -> Vec<(String, [u8; 48])> {
        let state = StateDir::open(&self.path(&format!("{name}-state"))).unwrap();
        let key = sealing_key(
            &state,
            &self.spare.client(),
            &self.path(&format!("{name}-out")),
            &self.new_holders,
        );
        state.log_key(&key).unwrap();
        commitments(&state, &key)
    }
}

/// The plan that succeeds the backup.
pub fn plan_for(
    backup: &StateBackup,
    holders: &[HolderSecrets],
    token: &SoftHsm,
    change: impl FnOnce(String) -> String,
) -> CeremonyPlan {
    let public: Vec<_> = holders.iter().map(|key| key.public().clone()).collect();
    let current = backup.chain().current();
    let text = plan::template(PlanTemplateInput {
        authority: &current.authority,
        m: u8::try_from(holders.len()).unwrap(),
        holders: &public,
        admin: None,
        domain: None,
        approvers: &[],
        token: &token_of(&token.client()),
    })
    .unwrap();
    let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", current.hash());
    plan::parse_plan(&change(text.replace("plan = 1\n", &succeeds))).unwrap()
}

/// The share files of a set.
pub fn shares_of(report: &InitReport, kind: SetKind) -> Vec<PathBuf> {
    let (_, set_id) = report.sets.iter().find(|(set, _)| *set == kind).unwrap();
    let of_set = format!("{set_id}-");
    let of_it = |path: &&PathBuf| {
        let name = path.file_name().unwrap().to_str().unwrap();
        name.contains(&of_set)
    };
    report.shares.iter().filter(of_it).cloned().collect()
}

/// K, from the shares in `out` that `holders` open, with the token behind `hsm`.
pub fn sealing_key(
    state: &StateDir,
    hsm: &HsmClient,
    out: &Path,
    holders: &[HolderSecrets],
) -> SealingKey {
    let chain = state.chain();
    let mut collector = ShareCollector::new(chain);
    let of_set = format!("{}-", collector.set().set_id());
    for entry in fs::read_dir(out).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.contains(&of_set) && !collector.is_complete() {
            let mut keys = holders.iter();
            let share = keys
                .find_map(|key| sharefile::open(&path, key).ok())
                .unwrap();
            let verdict = collector.offer(share.share().index(), share.encoded());
            assert!(verdict.is_accepted(), "{verdict}");
        }
    }
    let context = SealContext::from_chain(chain);
    let wrap = &state.wraps()[0];
    let k_hsm = unwrap_k_hsm(hsm, wrap, &context, &chain.current().check_value).unwrap();
    let k_quorum = collector.combine().unwrap().k_quorum(&context.set_id);
    SealingKey::derive(&k_hsm, &k_quorum, context).unwrap()
}

/// Checks that every master secret in service opens, and returns their commitments.
pub fn commitments(state: &StateDir, key: &SealingKey) -> Vec<(String, [u8; 48])> {
    let registry = state.unlock(key).unwrap();
    let named = |master: &state::MasterKeyRecord| {
        let secret = key.open_master(master).unwrap();
        let name = format!("{} {}", master.customer, master.version);
        (name, secret.commitment().to_compressed())
    };
    let served = registry.master_keys().filter(|master| master.is_served());
    served.map(named).collect()
}

/// Gives the D-TA two customers, one with two keys, and backs it up.
fn with_customers(
    machine: &CeremonyMachine,
    report: &InitReport,
) -> (StateBackup, Vec<(String, [u8; 48])>) {
    let directory = machine.path("a-state");
    let hsm = machine.hsm.client();
    let mut state = StateDir::open(&directory).unwrap();
    let key = sealing_key(&state, &hsm, &machine.path("a-out"), &machine.holders);
    for name in ["bank", "shop"] {
        let new = NewCustomer {
            id: name.parse().unwrap(),
            policy: CustomerPolicy::default(),
            suite: Suite::Ro,
            signing_keys: vec![],
            now: wall_clock(),
        };
        state.add_customer(&key, new).unwrap();
    }
    let bank = "bank".parse().unwrap();
    state
        .rotate_master_key(&key, &bank, None, wall_clock())
        .unwrap();
    back_up(machine, report, (&state, &key))
}

/// A backup, and the commitments in it.
fn back_up(
    machine: &CeremonyMachine,
    report: &InitReport,
    (state, key): (&StateDir, &SealingKey),
) -> (StateBackup, Vec<(String, [u8; 48])>) {
    let hsm = machine.hsm.client();
    let checkpoint = state.path().join(AUDIT_DIR).join("checkpoint");
    let checkpoint = fs::read_to_string(checkpoint).unwrap();
    let facts = BackupMetadata {
        node: &report.node,
        tool: "dta test",
        checkpoint: &checkpoint,
        now: wall_clock(),
    };
    let backup = state.backup(key, facts, |bytes| hsm.sign(report.node.as_str(), bytes));
    (backup.unwrap(), commitments(state, key))
}

/// The chain that a recovery wrote.
pub fn chain_of(recovered: &RecoveryReport) -> ManifestChain {
    ManifestChain::from_json(&fs::read(&recovered.manifest).unwrap()).unwrap()
}
