//! Rehearses a reshare or a recovery with the real commands, on a stand-in D-TA set up like the real one.

use std::collections::BTreeMap;
use std::path::Path;

use base::error::{failed, refused};
use base::files::{self, FileVisibility};
use base::{Error, Result};
use cli_support::operator_client::manifest_chain;
use holder::key_fingerprint::ClaimedKeyOwner;
use holder::plan_approval::ApprovalSubject;
use operator_protocol::operator::{AuthorityState, OperatorOp, StatusReport};
use operator_protocol::plan::{self, CeremonyPlan, PlannedHsmToken};
use quorum::{Holder, HolderKey, HolderSet, Manifest, SetKind};

use super::runner::{RehearsalRunner, relative_to};
use super::throwaway_keys::ThrowawayKeys;
use super::token::RehearsalToken;
use crate::change::outputs::first_copy_name;
use crate::cli::documents::read_manifest_in_force;
use crate::keys::passphrase::Passphrase;
use crate::keys::{HolderSecrets, key_path};
use crate::terminal::practice::PASSPHRASE;
use crate::terminal::{EchoTarget, HolderTurn, screens};

/// The stand-in D-TA's state directory.
const STATE: &str = "state";
const PLAN: &str = "plan.toml";
const PASSPHRASE_FILE: &str = "passphrase";

/// The reshare or recovery to rehearse.
pub(super) struct ExistingDtaRehearsal<'a> {
    pub(super) runner: RehearsalRunner<'a>,
    /// The plan, already checked against the current manifest, and its text.
    pub(super) plan: &'a CeremonyPlan,
    pub(super) text: &'a str,
    pub(super) in_force: &'a Manifest,
    /// Whether the holders do it themselves, at the terminal.
    pub(super) practise: bool,
}

/// The D-TA that stands in for the real one.
struct ThrowawayDta {
    token: RehearsalToken,
    manifest: Manifest,
    people: ThrowawayKeyFiles,
}

/// The stand-in holders and their key files.
struct ThrowawayKeyFiles {
    stand_ins: ThrowawayKeys,
    files: BTreeMap<HolderKey, String>,
}

impl ExistingDtaRehearsal<'_> {
    /// Rehearses a reshare with everybody at one terminal.
    pub(super) fn reshare(&self) -> Result {
        let dta = self.initialise()?;
        let authority = self.start_unlocked(&dta)?;

        let more = self.prepare_plan(&dta, &dta.token, SetKind::Unlock)?;
        let args = owned_args(&["ceremony", "reshare", PLAN, "--out", "reshare"]);
        if !self.runner.run_on_screen(&dta.token, &args, &more)? {
            return Err(stopped_error("the reshare"));
        }

        drop(authority);
        self.drill(&dta, (&dta.token, STATE, "reshare"))
    }

    /// Rehearses a recovery on another HSM, with M holders of the recovery quorum.
    pub(super) fn recover(&self) -> Result {
        let dta = self.initialise()?;
        let authority = self.start_unlocked(&dta)?;

        let prepare = |said: &[&str]| self.runner.run_setup(&dta.token, &owned_args(said));
        // Add a customer, so that there is a key to recover and a pin to verify it against.
        prepare(&["request", "new-key", "--out", "acme.key"])?;
        let pins = prepare(&["customer", "add", "acme", "--key", "acme.pub"])?;
        self.write("acme.toml", pins.as_bytes())?;
        prepare(&["backup", "--out", "the.backup"])?;
        drop(authority);

        let label = &self.plan.token.label;
        let token = RehearsalToken::create(self.runner.directory, "other-hsm", label)?;
        let more = self.prepare_plan(&dta, &token, SetKind::Domain)?;
        let args = owned_args(&[
            "ceremony",
            "recover",
            PLAN,
            "--backup",
            "the.backup",
            "--state-dir",
            "recovered",
            "--hsm-config",
            &relative_to(self.runner.directory, &token.config()),
            "--out",
            "recovery",
            "--pins",
            "acme.toml",
        ]);
        if !self.runner.run_on_screen(&token, &args, &more)? {
            return Err(stopped_error("the recovery"));
        }

        self.drill(&dta, (&token, "recovered", "recovery"))
    }

    /// Initialises the stand-in D-TA. Each current holder gets a key file and a share next to it.
    fn initialise(&self) -> Result<ThrowawayDta> {
        let people = self.write_keys()?;
        let label = self.in_force.hsm_keys.first();
        let label = label.map_or("rehearsal", |key| key.token_label.as_str());
        let token = RehearsalToken::create(self.runner.directory, "hsm", label)?;

        let init_plan = people
            .stand_ins
            .init_plan(self.in_force, &token_choice(&token)?);
        let init_plan = init_plan.map_err(failed)?;
        self.write("in-force.toml", init_plan.as_bytes())?;

        let config = relative_to(self.runner.directory, &token.config());
        let mut args = owned_args(&[
            "ceremony",
            "run",
            "in-force.toml",
            "--state-dir",
            STATE,
            "--hsm-config",
            &config,
            "--out",
            "in-force",
        ]);
        let init_plan = plan::parse_plan(&init_plan).map_err(failed)?;
        let holders = init_plan.sets().flat_map(|(_, set)| &set.holders);
        args.extend(people.key_args(holders.map(|holder| holder.sign_key))?);
        self.runner.run_setup(&token, &args)?;

        let documents = self.runner.directory.join("in-force");
        let manifest = read_manifest_in_force(&documents.join("manifest.json"))?;
        for (kind, set) in manifest.sets() {
            for holder in set.roster() {
                let share = documents.join(first_copy_name(&manifest.authority, kind, set, holder));
                let here = self.runner.directory.join(share_name(kind, holder));
                std::fs::rename(share, here).map_err(failed)?;
            }
        }

        Ok(ThrowawayDta {
            token,
            manifest,
            people,
        })
    }

    fn write_keys(&self) -> Result<ThrowawayKeyFiles> {
        let directory = self.runner.directory;
        self.write(PASSPHRASE_FILE, PASSPHRASE.as_bytes())?;
        let passphrase = Passphrase::from_file(&directory.join(PASSPHRASE_FILE))?;

        let stand_ins = ThrowawayKeys::generate(self.plan, self.in_force)?;
        let mut files = BTreeMap::new();
        for key in stand_ins.keys() {
            // A holder who changes keys has both here, the new one in a separate directory.
            let mut place = directory.to_owned();
            while key_path(&place, key.name()).exists() {
                place.push("new");
            }
            files::create_directories(&place)?;
            let file = write_key(key, &place, &passphrase)?;
            files.insert(key.public().sign_key, relative_to(directory, &file));
        }
        Ok(ThrowawayKeyFiles { stand_ins, files })
    }

    /// Starts the stand-in D-TA and unlocks it with M holders.
    fn start_unlocked(&self, dta: &ThrowawayDta) -> Result<super::runner::RehearsalAuthority> {
        let authority = self.runner.start_authority(&dta.token, STATE)?;
        let set = &dta.manifest.unlock;
        for holder in first_quorum(set) {
            let share = share_name(SetKind::Unlock, holder);
            let mut args = owned_args(&["unlock", "--share", &share]);
            args.extend(dta.people.key_args([holder.sign_key])?);
            self.runner.run_setup(&dta.token, &args)?;
        }
        Ok(authority)
    }

    /// Writes and approves the plan for the stand-in D-TA. Returns the extra command arguments: the approvals and, for
    /// an unattended run, every key and M shares of the `old` set.
    fn prepare_plan(
        &self,
        dta: &ThrowawayDta,
        token: &RehearsalToken,
        old: SetKind,
    ) -> Result<Vec<String>> {
        let stand_ins = &dta.people.stand_ins;
        let text = stand_ins.rewrite_plan(self.text, &dta.manifest.hash(), &token_choice(token)?);
        self.write(PLAN, text.as_bytes())?;
        let plan = plan::parse_plan(&text).map_err(failed)?;

        let turn = HolderTurn::Scripted(EchoTarget::Nowhere);
        let approving = ApprovalSubject::Plan(&plan);
        let mut args = Vec::new();
        let approval = plan.approval.iter();
        let needed = approval.flat_map(|it| it.approvers.iter().take(it.m.into()));
        for approver in needed {
            let mut keys = stand_ins.keys();
            let key = keys.find(|key| key.public().sign_key == approver.sign_key);
            let key = key.ok_or_else(|| failed("an approver has no throw-away key"))?;
            let signed = turn.take(key, &approving)?.approve(screens::wall_clock())?;
            let file = signed.file_name();
            self.write(&file, &signed.to_bytes())?;
            args.extend(["--approval".to_owned(), file]);
        }

        self.print_introduction(old);
        if !self.practise {
            args.extend(holder_args(dta, &plan, old)?);
            if old == SetKind::Unlock {
                for approver in plan.approval.iter().flat_map(|it| &it.approvers) {
                    let words = ClaimedKeyOwner::from(approver).fingerprint();
                    args.push(format!("--fingerprint={}={words}", approver.name));
                }
            }
        }
        Ok(args)
    }

    /// Explains how the rehearsal differs from the real ceremony, before the first screen.
    fn print_introduction(&self, old: SetKind) {
        self.runner.print_remark(
            "a throw-away D-TA is used instead of yours, with the same names and the same M of N, but different \
             keys. The real commands now run against it. The plan names those keys, so its hash differs too.",
        );

        let hsms = self.in_force.hsm_keys.len();
        if hsms > 1 && old == SetKind::Unlock {
            self.runner.print_remark(&format!(
                "your D-TA has {hsms} HSMs, but the rehearsal uses only one. The real ceremony has an extra step for each HSM."
            ));
        }

        if self.practise {
            self.runner.print_remark(&format!(
                "you need none of your own files. When prompted, your key file is NAME.holder, and the tool finds your old \
                 share. The passphrase of every key is the word {PASSPHRASE}. Choose a throw-away PIN.",
            ));
        }
    }

    /// M holders of the new unlock set open the result, as after a restart. It starts from the last holder: always
    /// using the first ones would leave the others untested.
    fn drill(
        &self,
        dta: &ThrowawayDta,
        (token, state, out): (&RehearsalToken, &str, &str),
    ) -> Result {
        let _authority = self.runner.start_authority(token, state)?;
        if self.runner.shows_screens {
            println!();
        }
        self.runner
            .print_remark("drill, as after a restart: the new shares unlock the D-TA.");

        let socket = self.runner.socket();
        let chain = manifest_chain(&socket)?;
        let set = &chain.current().unlock;
        for holder in set.roster().iter().rev() {
            let share = format!(
                "{out}/{}",
                first_copy_name(&chain.current().authority, SetKind::Unlock, set, holder)
            );
            let key = dta.people.file(&holder.sign_key)?;
            let args = owned_args(&["unlock", "--share", &share, "--holder-key", key]);
            let mut more = vec!["--no-wait".to_owned()];
            if !self.practise {
                more.extend(["--passphrase-file", PASSPHRASE_FILE].map(String::from));
            }

            if !self.runner.run_on_screen(token, &args, &more)? {
                self.runner
                    .print_remark("another holder now steps in, as in the real ceremony.");
            }

            let status: StatusReport = socket.call(OperatorOp::Status {})?;
            if status.state == AuthorityState::Unlocked {
                return Ok(());
            }
        }

        let message = "the drill failed: too few of the new shares were entered";
        let remedy = "rehearse again, until M holders can unlock the D-TA";
        Err(refused(message).remedy_is(remedy))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result {
        Ok(files::create(
            &self.runner.directory.join(name),
            bytes,
            FileVisibility::Secret,
        )?)
    }
}

impl ThrowawayKeyFiles {
    fn file(&self, key: &HolderKey) -> Result<&str> {
        let file = self.files.get(key);
        let file = file.ok_or_else(|| failed("a holder has no throw-away key"))?;
        Ok(file)
    }

    /// `--holder-key` and `--passphrase-file` for each.
    fn key_args(&self, keys: impl IntoIterator<Item = HolderKey>) -> Result<Vec<String>> {
        let mut args = Vec::new();
        for key in keys {
            let file = self.file(&key)?;
            args.extend(
                ["--holder-key", file, "--passphrase-file", PASSPHRASE_FILE].map(String::from),
            );
        }
        Ok(args)
    }
}

/// The arguments for M old holders with their shares, and for everybody who gets a new share.
fn holder_args(dta: &ThrowawayDta, plan: &CeremonyPlan, old: SetKind) -> Result<Vec<String>> {
    let set = dta.manifest.set(old);
    let set = set.ok_or_else(|| failed(format!("there is no {}", old.noun())))?;

    let mut args = Vec::new();
    let mut keys: Vec<HolderKey> = Vec::new();
    for holder in first_quorum(set) {
        args.extend(["--share".to_owned(), share_name(old, holder)]);
        keys.push(holder.sign_key);
    }
    for holder in plan.sets().flat_map(|(_, set)| &set.holders) {
        if !keys.contains(&holder.sign_key) {
            keys.push(holder.sign_key);
        }
    }

    args.extend(dta.people.key_args(keys)?);
    Ok(args)
}

/// The first M holders of a set.
fn first_quorum(set: &HolderSet) -> &[Holder] {
    &set.roster()[..usize::from(set.threshold().m())]
}

/// A file name for an old share that is easy to type.
fn share_name(set: SetKind, holder: &Holder) -> String {
    match set {
        SetKind::Unlock => format!("{}.share", holder.name),
        SetKind::Admin | SetKind::Domain => format!("{}.{set}.share", holder.name),
    }
}

fn token_choice(token: &RehearsalToken) -> Result<PlannedHsmToken> {
    let child = token.serve()?;
    let found = child.client().token_info()?.id();
    Ok(PlannedHsmToken {
        label: found.label,
        serial: found.serial,
        seal: Default::default(),
    })
}

fn owned_args(args: &[&str]) -> Vec<String> {
    args.iter().map(|word| (*word).to_owned()).collect()
}

fn stopped_error(what: &str) -> Error {
    let message = format!("{what} did not finish");
    refused(message).remedy_is(
        "the real ceremony would stop here too; fix the cause shown above, then rehearse again",
    )
}

/// The passphrase protects nothing here, so debug builds, which tests use, skip the slow key derivation. Release builds
/// have only the strong one.
fn write_key(
    key: &HolderSecrets,
    place: &Path,
    passphrase: &Passphrase,
) -> Result<std::path::PathBuf> {
    #[cfg(debug_assertions)]
    let written = key.write_with_cheap_kdf(place, passphrase);
    #[cfg(not(debug_assertions))]
    let written = key.write(place, passphrase);
    Ok(written?.0)
}
