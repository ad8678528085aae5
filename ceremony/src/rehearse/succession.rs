//! Rehearses a reshare or a recovery with the real commands, on a stand-in D-TA set up like the real one.

use std::collections::BTreeMap;
use std::path::Path;

use base::error::{failed, refused};
use base::files::{self, Privacy};
use base::{Error, Result};
use cli_support::socket::manifest_chain;
use holder::plan::Approving;
use operator_protocol::operator::{AuthorityState, Op, StatusReport};
use operator_protocol::plan::{self, Plan, TokenChoice};
use quorum::{Holder, HolderKey, Manifest, SetDescription, SetKind};

use super::stage::{Stage, within};
use super::stand_ins::StandIns;
use super::token::Token;
use crate::change::outputs::first_copy;
use crate::cli::papers::read_manifest_in_force;
use crate::keys::passphrase::Passphrase;
use crate::keys::{HolderSecrets, key_path};
use crate::terminal::practice::PASSPHRASE;
use crate::terminal::{Echo, Turn, screens};

/// The stand-in D-TA's state directory.
const STATE: &str = "state";
const PLAN: &str = "plan.toml";
const PASSPHRASE_FILE: &str = "passphrase";

/// The reshare or recovery to rehearse.
pub(super) struct Succession<'a> {
    pub(super) stage: Stage<'a>,
    /// The plan, already checked against the current manifest, and its text.
    pub(super) plan: &'a Plan,
    pub(super) text: &'a str,
    pub(super) in_force: &'a Manifest,
    /// Whether the holders do it themselves, at the terminal.
    pub(super) practise: bool,
}

/// The D-TA that stands in for the real one.
struct Twin {
    token: Token,
    manifest: Manifest,
    people: People,
}

/// The stand-in holders and their key files.
struct People {
    stand_ins: StandIns,
    files: BTreeMap<HolderKey, String>,
}

impl Succession<'_> {
    /// Rehearses a reshare with everybody at one terminal.
    pub(super) fn reshare(&self) -> Result {
        let twin = self.found()?;
        let authority = self.open(&twin)?;

        let more = self.prepare_the_day(&twin, &twin.token, SetKind::Unlock)?;
        let words = words(&["ceremony", "reshare", PLAN, "--out", "reshare"]);
        if !self.stage.show(&twin.token, &words, &more)? {
            return Err(stopped("the reshare"));
        }

        drop(authority);
        self.drill(&twin, (&twin.token, STATE, "reshare"))
    }

    /// Rehearses a recovery on another HSM, with M holders of the domain set.
    pub(super) fn recover(&self) -> Result {
        let twin = self.found()?;
        let authority = self.open(&twin)?;

        let prepare = |said: &[&str]| self.stage.prepare(&twin.token, &words(said));
        // Add a customer, so that there is a key to recover and a pin to verify it against.
        prepare(&["request", "new-key", "--out", "acme.key"])?;
        let pins = prepare(&["customer", "add", "acme", "--key", "acme.pub"])?;
        self.write("acme.toml", pins.as_bytes())?;
        prepare(&["backup", "--out", "the.backup"])?;
        drop(authority);

        let label = &self.plan.token.label;
        let token = Token::make(self.stage.directory, "other-hsm", label)?;
        let more = self.prepare_the_day(&twin, &token, SetKind::Domain)?;
        let words = words(&[
            "ceremony",
            "recover",
            PLAN,
            "--backup",
            "the.backup",
            "--state-dir",
            "recovered",
            "--hsm-config",
            &within(self.stage.directory, &token.config()),
            "--out",
            "recovery",
            "--pins",
            "acme.toml",
        ]);
        if !self.stage.show(&token, &words, &more)? {
            return Err(stopped("the recovery"));
        }

        self.drill(&twin, (&token, "recovered", "recovery"))
    }

    /// Initialises the stand-in D-TA. Each current holder gets a key file and a share next to it.
    fn found(&self) -> Result<Twin> {
        let people = self.write_keys()?;
        let label = self.in_force.hsm_keys.first();
        let label = label.map_or("rehearsal", |key| key.token_label.as_str());
        let token = Token::make(self.stage.directory, "hsm", label)?;

        let founding = people.stand_ins.founding(self.in_force, &chosen(&token)?);
        let founding = founding.map_err(failed)?;
        self.write("in-force.toml", founding.as_bytes())?;

        let config = within(self.stage.directory, &token.config());
        let mut words = words(&[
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
        let founding = plan::check(&founding).map_err(failed)?;
        let holders = founding.sets().flat_map(|(_, set)| &set.holders);
        words.extend(people.keys_of(holders.map(|holder| holder.sign_key))?);
        self.stage.prepare(&token, &words)?;

        let papers = self.stage.directory.join("in-force");
        let manifest = read_manifest_in_force(&papers.join("manifest.json"))?;
        for (kind, set) in manifest.sets() {
            for holder in set.roster() {
                let share = papers.join(first_copy(&manifest.authority, kind, set, holder));
                let here = self.stage.directory.join(share_name(kind, holder));
                std::fs::rename(share, here).map_err(failed)?;
            }
        }

        Ok(Twin {
            token,
            manifest,
            people,
        })
    }

    fn write_keys(&self) -> Result<People> {
        let stage = self.stage.directory;
        self.write(PASSPHRASE_FILE, PASSPHRASE.as_bytes())?;
        let passphrase = Passphrase::from_file(&stage.join(PASSPHRASE_FILE))?;

        let stand_ins = StandIns::of(self.plan, self.in_force)?;
        let mut files = BTreeMap::new();
        for key in stand_ins.keys() {
            // A holder who changes keys has both here, the new one in a separate directory.
            let mut place = stage.to_owned();
            while key_path(&place, key.name()).exists() {
                place.push("new");
            }
            files::make_directories(&place)?;
            let file = write_key(key, &place, &passphrase)?;
            files.insert(key.public().sign_key, within(stage, &file));
        }
        Ok(People { stand_ins, files })
    }

    /// Starts the stand-in D-TA and unlocks it with M holders.
    fn open(&self, twin: &Twin) -> Result<super::stage::Server> {
        let authority = self.stage.serve(&twin.token, STATE)?;
        let set = &twin.manifest.unlock;
        for holder in first(set) {
            let share = share_name(SetKind::Unlock, holder);
            let mut words = words(&["unlock", "--share", &share]);
            words.extend(twin.people.keys_of([holder.sign_key])?);
            self.stage.prepare(&twin.token, &words)?;
        }
        Ok(authority)
    }

    /// Writes and approves the plan for the stand-in D-TA. Returns the extra command arguments: the approvals and, for
    /// an unattended run, every key and M shares of the `old` set.
    fn prepare_the_day(&self, twin: &Twin, token: &Token, old: SetKind) -> Result<Vec<String>> {
        let stand_ins = &twin.people.stand_ins;
        let text = stand_ins.turned(self.text, &twin.manifest.hash(), &chosen(token)?);
        self.write(PLAN, text.as_bytes())?;
        let plan = plan::check(&text).map_err(failed)?;

        let turn = Turn::Scripted(Echo::Nowhere);
        let approving = Approving::Plan(&plan);
        let mut words = Vec::new();
        let approval = plan.approval.iter();
        let needed = approval.flat_map(|it| it.approvers.iter().take(it.m.into()));
        for approver in needed {
            let mut keys = stand_ins.keys();
            let key = keys.find(|key| key.public().sign_key == approver.sign_key);
            let key = key.ok_or_else(|| failed("an approver has no stand-in"))?;
            let signed = turn.take(key, &approving)?.approve(screens::wall_clock())?;
            let file = signed.file_name();
            self.write(&file, &signed.to_bytes())?;
            words.extend(["--approval".to_owned(), file]);
        }

        self.begin_the_day(old);
        if !self.practise {
            words.extend(everybody(twin, &plan, old)?);
        }
        Ok(words)
    }

    /// Explains how the rehearsal differs from the real ceremony, before the first screen.
    fn begin_the_day(&self, old: SetKind) {
        let of_set = match old {
            SetKind::Domain => ".domain",
            SetKind::Unlock | SetKind::Admin => "",
        };
        self.stage.say(
            "a throw-away D-TA stands in for yours, with the same names and the same M of N, but different keys. The \
             real commands now run against it. The plan names those keys, so its hash differs too.",
        );

        let hsms = self.in_force.hsm_keys.len();
        if hsms > 1 && old == SetKind::Unlock {
            self.stage.say(&format!(
                "your D-TA has {hsms} HSMs, and this one has one: the real ceremony has an extra step for each."
            ));
        }

        if self.practise {
            self.stage.say(&format!(
                "you need none of your own files. When prompted, your key file is NAME.holder and your old share is \
                 NAME{of_set}.share. The passphrase of every key is the word {PASSPHRASE}. Choose a throw-away PIN.",
            ));
        }
    }

    /// M holders of the new unlock set open the result, as after a restart. It starts from the last holder: always
    /// using the first ones would leave the others untested.
    fn drill(&self, twin: &Twin, (token, state, out): (&Token, &str, &str)) -> Result {
        let _authority = self.stage.serve(token, state)?;
        if self.stage.shows {
            println!();
        }
        self.stage
            .say("drill, as after a restart: the new shares unlock the D-TA.");

        let socket = self.stage.socket();
        let chain = manifest_chain(&socket)?;
        let set = &chain.current().unlock;
        for holder in set.roster().iter().rev() {
            let share = format!(
                "{out}/{}",
                first_copy(&chain.current().authority, SetKind::Unlock, set, holder)
            );
            let key = twin.people.file(&holder.sign_key)?;
            let words = words(&["unlock", "--share", &share, "--holder-key", key]);
            let mut more = vec!["--no-wait".to_owned()];
            if !self.practise {
                more.extend(["--passphrase-file", PASSPHRASE_FILE].map(String::from));
            }

            if !self.stage.show(token, &words, &more)? {
                self.stage
                    .say("another holder now steps in, as in the real ceremony.");
            }

            let status: StatusReport = socket.call(Op::Status {})?;
            if status.state == AuthorityState::Unlocked {
                return Ok(());
            }
        }

        let message = "the drill failed: too few of the new shares were entered";
        let remedy = "rehearse again, until M holders can open it";
        Err(refused(message).remedy_is(remedy))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result {
        Ok(files::create(
            &self.stage.directory.join(name),
            bytes,
            Privacy::Secret,
        )?)
    }
}

impl People {
    fn file(&self, key: &HolderKey) -> Result<&str> {
        let file = self.files.get(key);
        let file = file.ok_or_else(|| failed("a holder has no stand-in"))?;
        Ok(file)
    }

    /// `--holder-key` and `--passphrase-file` for each.
    fn keys_of(&self, keys: impl IntoIterator<Item = HolderKey>) -> Result<Vec<String>> {
        let mut words = Vec::new();
        for key in keys {
            let file = self.file(&key)?;
            words.extend(
                ["--holder-key", file, "--passphrase-file", PASSPHRASE_FILE].map(String::from),
            );
        }
        Ok(words)
    }
}

/// The arguments for M old holders with their shares, and for everybody who gets a new share.
fn everybody(twin: &Twin, plan: &Plan, old: SetKind) -> Result<Vec<String>> {
    let set = twin.manifest.set(old);
    let set = set.ok_or_else(|| failed(format!("there is no {old} set")))?;

    let mut words = Vec::new();
    let mut keys: Vec<HolderKey> = Vec::new();
    for holder in first(set) {
        words.extend(["--share".to_owned(), share_name(old, holder)]);
        keys.push(holder.sign_key);
    }
    for holder in plan.sets().flat_map(|(_, set)| &set.holders) {
        if !keys.contains(&holder.sign_key) {
            keys.push(holder.sign_key);
        }
    }

    words.extend(twin.people.keys_of(keys)?);
    Ok(words)
}

/// The first M holders of a set.
fn first(set: &SetDescription) -> &[Holder] {
    &set.roster()[..usize::from(set.threshold().m())]
}

/// A file name for an old share that is easy to type.
fn share_name(set: SetKind, holder: &Holder) -> String {
    match set {
        SetKind::Unlock => format!("{}.share", holder.name),
        SetKind::Admin | SetKind::Domain => format!("{}.{set}.share", holder.name),
    }
}

fn chosen(token: &Token) -> Result<TokenChoice> {
    let child = token.serve()?;
    let found = child.client().token_info()?.id();
    Ok(TokenChoice {
        label: found.label,
        serial: found.serial,
        seal: Default::default(),
    })
}

fn words(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

fn stopped(what: &str) -> Error {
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
    let written = key.write_weakly(place, passphrase);
    #[cfg(not(debug_assertions))]
    let written = key.write(place, passphrase);
    Ok(written?.0)
}
