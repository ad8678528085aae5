//! What the ceremony tests share: a machine with a SoftHSM2 token, holders with keys, and a plan.

use std::cell::RefCell;
use std::path::PathBuf;

use ceremony::admin::AdminHsm;
use ceremony::failure::CeremonyFailure;
use ceremony::init::{self, InitInputs, InitReport, InitialSecurityOfficer};
use ceremony::keys::HolderSecrets;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{
    CeremonyPrompter, HolderSlot, HolderTurn, PrompterError, ScriptedPrompter,
};
use hsm::LastPinAttemptPolicy;
use hsm::harness::SoftHsm;
use operator_protocol::plan::{
    self, CeremonyPlan, PlanTemplateInput, PlannedHsmToken, TemplateHolderSet,
};
use operator_protocol::transcript::StepRecord;
use quorum::Timestamp;
use test_ceremony::init_inputs;
pub use test_ceremony::{holder, token_of};

/// A machine with a token, holders with their key files, and a plan.
pub struct CeremonyMachine {
    pub hsm: SoftHsm,
    pub holders: Vec<HolderSecrets>,
    pub plan: CeremonyPlan,
    dir: tempfile::TempDir,
}

impl CeremonyMachine {
    pub fn new(m: u8, n: usize) -> Self {
        let hsm = SoftHsm::start();
        let holders: Vec<_> = (1..=n)
            .map(|number| holder(&format!("holder-{number}")))
            .collect();
        let plan = plan::parse_plan(&plan_text(m, &holders, &token_of(&hsm.client()))).unwrap();
        Self {
            hsm,
            dir: tempfile::tempdir().unwrap(),
            holders,
            plan,
        }
    }

    /// A machine with an unlock, an admin and a recovery quorum, each `m` of its `names`. A name may be in several sets.
    pub fn with_sets(
        (m, unlock): (u8, &[&str]),
        (admin_m, admin): (u8, &[&str]),
        (domain_m, domain): (u8, &[&str]),
    ) -> Self {
        let hsm = SoftHsm::start();
        let mut holders: Vec<HolderSecrets> = Vec::new();
        for name in unlock.iter().chain(admin).chain(domain) {
            if !holders.iter().any(|key| key.name().as_str() == *name) {
                holders.push(holder(name));
            }
        }
        let public = |names: &[&str]| {
            let of = |name: &&str| {
                let mut keys = holders.iter();
                let key = keys.find(|key| key.name().as_str() == *name);
                key.unwrap().public().clone()
            };
            names.iter().map(of).collect::<Vec<_>>()
        };
        let admin = public(admin);
        let domain = public(domain);
        let text = plan::template(PlanTemplateInput {
            authority: &"Test D-TA".parse().unwrap(),
            m,
            holders: &public(unlock),
            admin: Some(TemplateHolderSet {
                m: admin_m,
                holders: &admin,
            }),
            domain: Some(TemplateHolderSet {
                m: domain_m,
                holders: &domain,
            }),
            approvers: &[],
            token: &token_of(&hsm.client()),
        });
        let some_hold_two = format!(
            "plan = 1\nsome_hold_two = {:?}\n",
            plan::SOME_HOLD_TWO_PHRASE
        );
        let text = text.unwrap();
        let plan = plan::parse_plan(&text)
            .or_else(|_| plan::parse_plan(&text.replace("plan = 1\n", &some_hold_two)))
            .unwrap();
        Self {
            hsm,
            dir: tempfile::tempdir().unwrap(),
            holders,
            plan,
        }
    }

    pub fn key(&self, name: &str) -> &HolderSecrets {
        let mut keys = self.holders.iter();
        keys.find(|key| key.name().as_str() == name).unwrap()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn keys(&self) -> Vec<HolderSecrets> {
        self.holders.iter().map(duplicate_key).collect()
    }

    pub fn initialise(&self, name: &str) -> Result<InitReport, CeremonyFailure> {
        self.initialise_with(
            &mut ScriptedPrompter::new(self.keys(), wall_clock, |_, _| {}),
            name,
        )
    }

    pub fn initialise_with(
        &self,
        prompter: &mut dyn CeremonyPrompter,
        name: &str,
    ) -> Result<InitReport, CeremonyFailure> {
        self.initialise_with_plan(&self.plan, prompter, name)
    }

    pub fn initialise_with_plan(
        &self,
        plan: &CeremonyPlan,
        prompter: &mut dyn CeremonyPrompter,
        name: &str,
    ) -> Result<InitReport, CeremonyFailure> {
        let hsm = self.hsm.client();
        let state_dir = self.path(&format!("{name}-state"));
        let out_dir = self.path(&format!("{name}-out"));
        let init = InitInputs {
            officer: Some(InitialSecurityOfficer {
                hsm: &RefCell::new(AdminHsm::new(self.hsm.officer())),
                pin: &self.hsm.so_pin(),
                last_attempt: LastPinAttemptPolicy::Spare,
            }),
            ..init_inputs(plan, &hsm, &state_dir, &out_dir)
        };
        init::run(init, prompter)
    }

    /// Asserts that a failed run left nothing behind: no files, and none of the seal keys it reported.
    pub fn assert_clean(&self, failure: &CeremonyFailure, name: &str) {
        assert!(
            !self.path(&format!("{name}-state")).exists(),
            "{:#?}",
            failure.cleanup_report
        );
        assert!(
            !self.path(&format!("{name}-out")).exists(),
            "{:#?}",
            failure.cleanup_report
        );
        for line in &failure.cleanup_report {
            if let Some(key) = line.strip_prefix("removed: key ") {
                let label = key.split(' ').next().unwrap();
                assert!(!self.hsm.client().seal_key_exists(label).unwrap(), "{line}");
            }
        }
    }
}

/// A key cannot be cloned, so this writes it out and opens it again. The directory stays, or a recovery would put the
/// key's `.seen` file into the home of whoever runs the tests.
pub fn duplicate_key(key: &HolderSecrets) -> HolderSecrets {
    let dir = tempfile::tempdir().unwrap().keep();
    let passphrase = ceremony::keys::Passphrase::existing("a passphrase for tests".into()).unwrap();
    let (path, _) = key.write_with_cheap_kdf(&dir, &passphrase).unwrap();
    HolderSecrets::open(&path, &passphrase).unwrap()
}

pub fn plan_text(m: u8, holders: &[HolderSecrets], token: &PlannedHsmToken) -> String {
    let authority = "Test D-TA".parse().unwrap();
    let public: Vec<_> = holders
        .iter()
        .map(|holder| holder.public().clone())
        .collect();
    plan::template(PlanTemplateInput {
        authority: &authority,
        m,
        holders: &public,
        admin: None,
        domain: None,
        approvers: &[],
        token,
    })
    .unwrap()
}

/// A prompter that runs a callback when a given holder is called.
pub struct CallbackPrompter<F> {
    pub keys: ScriptedPrompter<fn() -> Timestamp>,
    pub at: u8,
    pub event: F,
}

impl<F: FnMut()> CeremonyPrompter for CallbackPrompter<F> {
    fn now(&self) -> Timestamp {
        self.keys.now()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        self.keys.report(step, total);
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        if slot.index.get() == self.at {
            (self.event)();
        }
        self.keys.call_holder(slot)
    }

    fn turn(&mut self) -> HolderTurn {
        self.keys.turn()
    }

    fn finish_turn(&mut self, slot: HolderSlot<'_>, files: &[PathBuf]) {
        self.keys.finish_turn(slot, files);
    }
}
