//! A D-TA with an admin set, 2 of ann, bea and cleo, on a machine of its own.

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use audit::{AuditLog, LogOptions, VerifierKey};
use ceremony::admin::{
    AdminAction, AdminFinishInputs, AdminHsm, AdminInputs, AdminReport, PlannedSet, finish,
    perform, read_so_pin_status,
};
use ceremony::failure::CeremonyFailure;
use ceremony::init::{self, InitReport, InitialSecurityOfficer};
use ceremony::keys::HolderSecrets;
use ceremony::keys::sharefile::{self, ShareFileName};
use ceremony::rehearse::{RehearsalDisplay, RehearsalInputs, rehearse};
use ceremony::terminal::interrupt::InterruptFlag;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{ScriptedPrompter, ShareCheckOutcome};
use hsm::harness::SoftHsm;
use hsm::{HsmPin, LastPinAttemptPolicy};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan, PlannedHolder};
use quorum::{HolderSet, Threshold};
use state::{AdminSetNote, StateDir};
use test_ceremony::init_inputs;
use test_support::copy_directory;
use zeroize::Zeroizing;

use crate::machine::{CeremonyMachine, duplicate_key, holder};

thread_local! {
    static SHARE_CHECKS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static REFUSING: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
    static REPORTED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

pub struct AdminSetFixture {
    pub machine: CeremonyMachine,
    /// Stands in for the check that this machine owns the HSM.
    pub check_owner: fn() -> base::Result,
    /// The directory with the current set's shares.
    newest: String,
}

impl AdminSetFixture {
    pub fn uninitialised() -> Self {
        let machine =
            CeremonyMachine::with_sets((1, &["uma"]), (2, &["ann", "bea", "cleo"]), (1, &["dora"]));
        Self {
            machine,
            check_owner: || Ok(()),
            newest: "dta".to_owned(),
        }
    }

    pub fn new() -> Self {
        let fixture = Self::uninitialised();
        fixture.machine.initialise("dta").unwrap();
        std::fs::rename(fixture.path("dta-out"), fixture.path("dta")).unwrap();
        fixture
    }

    pub fn initialise_without_officer(&self) -> Result<InitReport, CeremonyFailure> {
        let hsm = self.machine.hsm.client();
        let state_dir = self.path("dta-state");
        let out_dir = self.path("dta-out");
        let init = init_inputs(&self.machine.plan, &hsm, &state_dir, &out_dir);
        let mut prompter = ScriptedPrompter::new(self.machine.keys(), wall_clock, |_, _| {});
        init::run(init, &mut prompter)
    }

    /// Rehearses on this token with the holders' own keys. Keeps the state and shares, as the initial key ceremony
    /// would.
    pub fn rehearse(&self) -> base::Result {
        let hsm = RefCell::new(self.admin_hsm());
        let pin = self.machine.hsm.so_pin();
        let rehearsal = RehearsalInputs {
            plan: &self.machine.plan,
            hsm: &self.machine.hsm.client(),
            directory: &self.path("trial"),
            officer: Some(InitialSecurityOfficer {
                hsm: &hsm,
                pin: &pin,
                last_attempt: LastPinAttemptPolicy::Spare,
            }),
            keys: self.machine.keys(),
            papers: Vec::new(),
            practice: None,
            tool: "dta test",
            interrupt: &InterruptFlag::default(),
            screen: RehearsalDisplay {
                now: wall_clock,
                report: |_, _| {},
                turn: |_| {},
                page: |_| {},
            },
        };
        std::fs::create_dir(self.path("trial")).unwrap();
        rehearse(rehearsal)?;
        std::fs::rename(self.path("trial/state"), self.path("dta-state")).unwrap();
        std::fs::rename(self.path("trial/ceremony"), self.path("dta")).unwrap();
        Ok(())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.machine.path(name)
    }

    pub fn state(&self) -> StateDir {
        StateDir::open(&self.path("dta-state")).unwrap()
    }

    fn log(&self) -> AuditLog {
        let key = std::fs::read_to_string(self.path("dta/authority.vkey")).unwrap();
        let key: VerifierKey = key.trim().parse().unwrap();
        let directory = self.path("dta-state").join(AUDIT_DIR);
        AuditLog::open(&directory, &key, LogOptions::default())
            .unwrap()
            .0
    }

    pub fn log_text(&self) -> String {
        let journal = self.path("dta-state").join(AUDIT_DIR).join("journal");
        String::from_utf8_lossy(&std::fs::read(journal).unwrap()).into_owned()
    }

    pub fn admin_hsm(&self) -> AdminHsm {
        AdminHsm::new(self.machine.hsm.officer())
    }

    /// The number of the set that disk and token agree on.
    pub fn current_set_number(&self) -> u32 {
        let (chain, standings) =
            read_so_pin_status(&self.state(), &mut [self.admin_hsm()]).unwrap();
        assert!(standings[0].is_settled(), "{:?}", standings[0]);
        chain.number()
    }

    /// The path of this holder's share file in this directory.
    pub fn share_of(&self, name: &str, dir: &str) -> PathBuf {
        let key = self.machine.key(name);
        let mut files = share_files(&self.path(dir));
        files.retain(|path| sharefile::decrypt_file(path, key).is_ok());
        files.pop().unwrap()
    }

    /// The current set's SO PIN, combined from its holders' shares.
    pub fn so_pin(&self) -> HsmPin {
        self.so_pin_of(None, &self.newest)
    }

    /// The current set's SO PIN for another HSM.
    pub fn so_pin_at(&self, hsm: &SoftHsm) -> HsmPin {
        self.so_pin_of_hsm(None, &self.newest, hsm)
    }

    fn so_pin_of(&self, number: Option<u32>, dir: &str) -> HsmPin {
        self.so_pin_of_hsm(number, dir, &self.machine.hsm)
    }

    fn so_pin_of_hsm(&self, number: Option<u32>, dir: &str, hsm: &SoftHsm) -> HsmPin {
        let state = self.state();
        let chain = state.admin_chain().unwrap().unwrap();
        let number = number.unwrap_or(chain.number());
        let mut collector = chain.collector(number).unwrap();
        let set: HolderSet = chain.set(number).unwrap().clone();
        for name in ["ann", "bea"] {
            let key = self.machine.key(name);
            let share = sharefile::open(&self.share_of(name, dir), key).unwrap();
            let holder = set.holder_by_key(&key.public().sign_key).unwrap();
            assert!(collector.offer(holder.index, share.encoded()).is_accepted());
        }
        let serial = hsm.client().token_info().unwrap().serial;
        let pin = collector.combine().unwrap().so_pin(&set.set_id(), &serial);
        HsmPin::from(Zeroizing::new(pin.as_str().to_owned()))
    }

    /// Sets the directory of the newest shares.
    pub fn set_newest_dir(&mut self, dir: &str) {
        dir.clone_into(&mut self.newest);
    }

    /// The verdicts on the shares in this thread's last operation.
    pub fn share_verdicts(&self) -> Vec<String> {
        SHARE_CHECKS.with_borrow(Clone::clone)
    }

    /// The steps of this thread's last operation.
    pub fn reported_steps(&self) -> Vec<String> {
        REPORTED.with_borrow(Clone::clone)
    }

    pub fn renew(&mut self, people: &[&str], out: &str) -> base::Result<AdminReport> {
        let from = self.newest.clone();
        self.renew_from(people, &from, out)
    }

    pub fn renew_from(
        &mut self,
        people: &[&str],
        from: &str,
        out: &str,
    ) -> base::Result<AdminReport> {
        let report = self.use_pin(AdminAction::Renew, people, from, out)?;
        self.newest = out.to_owned();
        Ok(report)
    }

    pub fn use_with(
        &mut self,
        people: &[&str],
        from: &str,
        out: &str,
    ) -> base::Result<AdminReport> {
        self.use_pin(AdminAction::Renew, people, from, out)
    }

    pub fn use_pin(
        &mut self,
        action: AdminAction,
        people: &[&str],
        from: &str,
        out: &str,
    ) -> base::Result<AdminReport> {
        let shares: Vec<_> = people
            .iter()
            .map(|name| self.share_of(name, from))
            .collect();
        self.perform((action, None), people, &shares, out)
    }

    pub fn use_files(
        &mut self,
        people: &[&str],
        shares: &[PathBuf],
        out: &str,
    ) -> base::Result<AdminReport> {
        self.perform((AdminAction::Renew, None), people, shares, out)
    }

    pub fn renew_to_new_holders(&mut self, out: &str) -> base::Result<AdminReport> {
        let strangers = ["xena", "yves"].map(holder);
        self.renew_to(2, &[&strangers[0], &strangers[1]], out)
    }

    /// A renewal by ann and bea, to other holders.
    pub fn renew_to(
        &self,
        m: u8,
        holders: &[&HolderSecrets],
        out: &str,
    ) -> base::Result<AdminReport> {
        let next = HolderSetPlan {
            threshold: Threshold::new(m, u8::try_from(holders.len()).unwrap()).unwrap(),
            holders: holders
                .iter()
                .map(|key| PlannedHolder::from_public(key.public()))
                .collect(),
            copies: 1,
        };
        let plan = CeremonyPlan {
            admin: Some(next),
            ..self.next_plan()
        };
        self.renew_by(&plan, out)
    }

    /// A plan that gives the next admin set to the holders of the first.
    pub fn next_plan(&self) -> CeremonyPlan {
        let chain = self.state().admin_chain().unwrap().unwrap();
        CeremonyPlan {
            domain: None,
            follows: Some(chain.current().set_id()),
            ..self.machine.plan.clone()
        }
    }

    pub fn renew_by(&self, plan: &CeremonyPlan, out: &str) -> base::Result<AdminReport> {
        let people = ["ann", "bea"];
        let shares = people.map(|name| self.share_of(name, &self.newest));
        self.perform((AdminAction::Renew, Some(plan)), &people, &shares, out)
    }

    /// Brings an HSM that is new to the D-TA under the newest set.
    pub fn adopt_hsm(
        &self,
        hsm: &SoftHsm,
        people: &[&str],
        dir: &str,
    ) -> base::Result<Vec<String>> {
        let shares: Vec<_> = people.iter().map(|name| self.share_of(name, dir)).collect();
        let mut state = self.state();
        let inputs = AdminFinishInputs {
            state: &mut state,
            log: &self.log(),
            hsms: &mut [AdminHsm::new(hsm.officer())],
            check_owner: &|_, _| (self.check_owner)(),
            original_pin: Some(hsm.so_pin()),
            last_attempt: LastPinAttemptPolicy::Spare,
        };
        Ok(finish(inputs, &mut self.prompter(people, &shares))?.1)
    }

    pub fn renew_both(
        &mut self,
        second: &SoftHsm,
        people: &[&str],
        out: &str,
    ) -> base::Result<AdminReport> {
        let hsms = vec![self.admin_hsm(), AdminHsm::new(second.officer())];
        let from = self.newest.clone();
        let shares: Vec<_> = people
            .iter()
            .map(|name| self.share_of(name, &from))
            .collect();
        let report = self.perform_on(hsms, (AdminAction::Renew, None), (people, &shares), out)?;
        self.newest = out.to_owned();
        Ok(report)
    }

    pub fn renew_without_first(
        &self,
        second: &SoftHsm,
        people: &[&str],
        out: &str,
    ) -> base::Result<AdminReport> {
        let hsms = vec![AdminHsm::new(second.officer())];
        let shares: Vec<_> = people
            .iter()
            .map(|name| self.share_of(name, &self.newest))
            .collect();
        self.perform_on(hsms, (AdminAction::Renew, None), (people, &shares), out)
    }

    fn perform(
        &self,
        inputs: (AdminAction, Option<&CeremonyPlan>),
        people: &[&str],
        shares: &[PathBuf],
        out: &str,
    ) -> base::Result<AdminReport> {
        self.perform_on(vec![self.admin_hsm()], inputs, (people, shares), out)
    }

    fn perform_on(
        &self,
        mut hsms: Vec<AdminHsm>,
        (action, plan): (AdminAction, Option<&CeremonyPlan>),
        (people, shares): (&[&str], &[PathBuf]),
        out: &str,
    ) -> base::Result<AdminReport> {
        let out_dir = self.path(out);
        std::fs::create_dir_all(&out_dir).unwrap();
        let mut state = self.state();
        let approved = VerifiedApprovals::none();
        let inputs = AdminInputs {
            state: &mut state,
            log: &self.log(),
            hsms: &mut hsms,
            check_owner: &|_, _| (self.check_owner)(),
            left_behind: &[],
            action,
            planned: plan.map(|plan| PlannedSet {
                plan,
                approved: &approved,
            }),
            copies: 1,
            out_dir: &out_dir,
            last_attempt: LastPinAttemptPolicy::Spare,
        };
        perform(inputs, &mut self.prompter(people, shares))
    }

    pub fn finish(&self, people: &[&str], dirs: &[&str]) -> base::Result<Vec<String>> {
        self.finish_with(people, dirs, None)
    }

    pub fn finish_with_first(&self, people: &[&str], dirs: &[&str]) -> base::Result<Vec<String>> {
        self.finish_with(people, dirs, Some(self.machine.hsm.so_pin()))
    }

    fn finish_with(
        &self,
        people: &[&str],
        dirs: &[&str],
        first_pin: Option<HsmPin>,
    ) -> base::Result<Vec<String>> {
        let mut shares = Vec::new();
        for dir in dirs {
            shares.extend(people.iter().map(|name| self.share_of(name, dir)));
        }
        let mut state = self.state();
        let inputs = AdminFinishInputs {
            state: &mut state,
            log: &self.log(),
            hsms: &mut [self.admin_hsm()],
            check_owner: &|_, _| (self.check_owner)(),
            original_pin: first_pin,
            last_attempt: LastPinAttemptPolicy::Spare,
        };
        Ok(finish(inputs, &mut self.prompter(people, &shares))?.1)
    }

    fn prompter(
        &self,
        people: &[&str],
        shares: &[PathBuf],
    ) -> ScriptedPrompter<fn() -> quorum::Timestamp> {
        SHARE_CHECKS.with_borrow_mut(Vec::clear);
        REPORTED.with_borrow_mut(Vec::clear);
        let keys: Vec<HolderSecrets> = people
            .iter()
            .map(|name| duplicate_key(self.machine.key(name)))
            .collect();
        let report: fn(&operator_protocol::transcript::StepRecord, u32) = |step, _| {
            REPORTED.with_borrow_mut(|steps| steps.push(step.detail.clone()));
            if let Some(path) = REFUSING.take() {
                refuse_records(&path);
            }
        };
        let judged = |share_check: &ShareCheckOutcome, _: &_| {
            SHARE_CHECKS.with_borrow_mut(|judged| judged.push(share_check.to_string()));
        };
        let mut prompter = ScriptedPrompter::new(keys, wall_clock as fn() -> _, report)
            .with_verdict_callback(judged);
        for share in shares {
            prompter.add_share(share, None).unwrap();
        }
        prompter
    }

    /// Makes the disk record that the HSM follows this set.
    pub fn record_set_on_disk(&self, number: u32) {
        let serial = self.machine.hsm.client().token_info().unwrap().serial;
        self.state().record_admin_number(&serial, number).unwrap();
    }

    /// Simulates a crash before `C_SetPIN`: the newest record is stored everywhere, but the PIN and the note belong to
    /// set `number`.
    pub fn roll_back_so_pin(&self, number: u32, dir: &str) {
        let from = self.so_pin();
        let to = self.so_pin_of(Some(number), dir);
        self.set_so_pin(&from, &to, number);
    }

    /// Simulates a crash before the first set's `C_SetPIN`.
    pub fn roll_back_to_first_so_pin(&self) {
        let from = self.so_pin();
        self.set_so_pin(&from, &self.machine.hsm.so_pin(), 0);
    }

    fn set_so_pin(&self, from: &HsmPin, to: &HsmPin, number: u32) {
        let authority = self.state().chain().authority_id();
        let mut officer = self.machine.hsm.officer();
        let mut session = officer.log_in(from, LastPinAttemptPolicy::Spare).unwrap();
        session.set_so_pin(to).unwrap();
        let note = AdminSetNote::new(authority, number).encode();
        session
            .put_note(&AdminSetNote::label(&authority), &note)
            .unwrap();
        drop(session);
        self.record_set_on_disk(number);
    }

    /// A renewal on a disk that refuses the record from the first step onwards.
    pub fn renew_on_a_failing_disk(&self, out: &str) -> base::Result<AdminReport> {
        REFUSING.set(Some(self.path("dta-state/state.db")));
        let people = ["ann", "bea"];
        let shares = people.map(|name| self.share_of(name, &self.newest));
        self.perform((AdminAction::Renew, None), &people, &shares, out)
    }

    /// Simulates a disk with no record of this HSM, by storing a number that no set has.
    pub fn forget_hsms_on_disk(&self) {
        self.record_set_on_disk(99);
    }

    /// Simulates an attacker who overwrites every note and record on the token.
    pub fn corrupt_notes(&self) {
        let authority = self.state().chain().authority_id();
        let newest = self.state().admin_chain().unwrap().unwrap().number();
        let mut officer = self.machine.hsm.officer();
        let mut session = officer
            .log_in(&self.so_pin(), LastPinAttemptPolicy::Spare)
            .unwrap();
        let records = (2..=newest).map(|number| state::admin_record_label(&authority, number));
        for label in records.chain([AdminSetNote::label(&authority)]) {
            session.put_note(&label, b"spoilt").unwrap();
        }
    }

    pub fn copy_of_state(&self) -> PathBuf {
        let copy = self.path("state-copy");
        copy_directory(&self.path("dta-state"), &copy);
        copy
    }

    /// Puts back `state.db`, not the log.
    pub fn restore_state(&self, copy: PathBuf) {
        for name in ["state.db", "state.db-wal"] {
            let _ = std::fs::remove_file(self.path("dta-state").join(name));
            if copy.join(name).exists() {
                std::fs::copy(copy.join(name), self.path("dta-state").join(name)).unwrap();
            }
        }
    }
}

/// Makes `state.db` refuse admin records from now on.
fn refuse_records(database: &Path) {
    let db = rusqlite::Connection::open(database).unwrap();
    let refuse =
        "CREATE TRIGGER refuse BEFORE INSERT ON admin BEGIN SELECT RAISE(FAIL, 'disk'); END";
    db.execute_batch(refuse).unwrap();
}

/// The share files in a directory.
pub fn share_files(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return Vec::new();
    };
    let mut files: Vec<PathBuf> = entries
        .map(|entry| entry.unwrap().path())
        .filter(|path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.parse::<ShareFileName>().is_ok()
        })
        .collect();
    files.sort();
    files
}
