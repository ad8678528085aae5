//! What the ceremony tests share: a machine with a SoftHSM2 token, holders with keys, and a plan.

use std::cell::RefCell;
use std::path::PathBuf;

use ceremony::admin::AdminHsm;
use ceremony::failure::Failure;
use ceremony::found::{self, FirstOfficer, Init, Report};
use ceremony::keys::HolderSecrets;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{KeysAtHand, Prompter, PrompterError, Seat, Turn};
use hsm::LastTry;
use hsm::harness::SoftHsm;
use operator_protocol::plan::{self, Plan, TemplateInput, TemplateSet, TokenChoice};
use operator_protocol::transcript::StepRecord;
use quorum::Timestamp;
use test_ceremony::init_inputs;
pub use test_ceremony::{holder, token_of};

/// A machine with a token, holders with their key files, and a plan.
pub struct Machine {
    pub hsm: SoftHsm,
    pub holders: Vec<HolderSecrets>,
    pub plan: Plan,
    dir: tempfile::TempDir,
}

impl Machine {
    pub fn new(m: u8, n: usize) -> Self {
        let hsm = SoftHsm::start();
        let holders: Vec<_> = (1..=n)
            .map(|number| holder(&format!("holder-{number}")))
            .collect();
        let plan = plan::check(&plan_text(m, &holders, &token_of(&hsm.client()))).unwrap();
        Self {
            hsm,
            dir: tempfile::tempdir().unwrap(),
            holders,
            plan,
        }
    }

    /// A machine with an unlock, an admin and a domain set, each `m` of its `names`. A name may be in several sets.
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
        let text = plan::template(TemplateInput {
            authority: &"Test D-TA".parse().unwrap(),
            m,
            holders: &public(unlock),
            admin: Some(TemplateSet {
                m: admin_m,
                holders: &admin,
            }),
            domain: Some(TemplateSet {
                m: domain_m,
                holders: &domain,
            }),
            approvers: &[],
            token: &token_of(&hsm.client()),
        });
        let some_hold_two = format!("plan = 1\nsome_hold_two = {:?}\n", plan::SOME_HOLD_TWO);
        let text = text.unwrap();
        let plan = plan::check(&text)
            .or_else(|_| plan::check(&text.replace("plan = 1\n", &some_hold_two)))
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
        self.holders.iter().map(same_key).collect()
    }

    pub fn run(&self, name: &str) -> Result<Report, Failure> {
        self.run_at(
            &mut KeysAtHand::new(self.keys(), wall_clock, |_, _| {}),
            name,
        )
    }

    pub fn run_at(&self, prompter: &mut dyn Prompter, name: &str) -> Result<Report, Failure> {
        self.run_plan(&self.plan, prompter, name)
    }

    pub fn run_plan(
        &self,
        plan: &Plan,
        prompter: &mut dyn Prompter,
        name: &str,
    ) -> Result<Report, Failure> {
        let hsm = self.hsm.client();
        let state_dir = self.path(&format!("{name}-state"));
        let out_dir = self.path(&format!("{name}-out"));
        let init = Init {
            officer: Some(FirstOfficer {
                hsm: &RefCell::new(AdminHsm::new(self.hsm.officer())),
                pin: &self.hsm.so_pin(),
                last_try: LastTry::Spare,
            }),
            ..init_inputs(plan, &hsm, &state_dir, &out_dir)
        };
        found::run(init, prompter)
    }

    /// Asserts that a failed run left nothing behind: no files, and none of the seal keys it reported.
    pub fn assert_clean(&self, failure: &Failure, name: &str) {
        assert!(
            !self.path(&format!("{name}-state")).exists(),
            "{:#?}",
            failure.aftermath
        );
        assert!(
            !self.path(&format!("{name}-out")).exists(),
            "{:#?}",
            failure.aftermath
        );
        for line in &failure.aftermath {
            if let Some(key) = line.strip_prefix("removed: key ") {
                let label = key.split(' ').next().unwrap();
                assert!(!self.hsm.client().seal_key_exists(label).unwrap(), "{line}");
            }
        }
    }
}

/// A key cannot be cloned, so this writes it out and opens it again. The directory stays, or a recovery would put the
/// key's `.seen` file into the home of whoever runs the tests.
pub fn same_key(key: &HolderSecrets) -> HolderSecrets {
    let dir = tempfile::tempdir().unwrap().keep();
    let passphrase = ceremony::keys::Passphrase::entered("a passphrase for tests".into()).unwrap();
    let (path, _) = key.write_weakly(&dir, &passphrase).unwrap();
    HolderSecrets::open(&path, &passphrase).unwrap()
}

pub fn plan_text(m: u8, holders: &[HolderSecrets], token: &TokenChoice) -> String {
    let authority = "Test D-TA".parse().unwrap();
    let public: Vec<_> = holders
        .iter()
        .map(|holder| holder.public().clone())
        .collect();
    plan::template(TemplateInput {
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
pub struct Eventful<F> {
    pub keys: KeysAtHand<fn() -> Timestamp>,
    pub at: u8,
    pub event: F,
}

impl<F: FnMut()> Prompter for Eventful<F> {
    fn now(&self) -> Timestamp {
        self.keys.now()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        self.keys.report(step, total);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        if seat.index.get() == self.at {
            (self.event)();
        }
        self.keys.call(seat)
    }

    fn turn(&mut self) -> Turn {
        self.keys.turn()
    }

    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]) {
        self.keys.thank(seat, files);
    }
}
