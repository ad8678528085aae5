//! Every ceremony that holders or approvers attend, at a real terminal, in the life of one D-TA.
//!
//! Each person sees what is asked, agrees, and signs, before the next one comes. The first person says no at first. Every
//! set needs all its holders, so a ceremony that counted that "no" would end without asking that person again.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use hsm::harness::SoftHsm;

use super::*;
use crate::common::customer::TestCustomer;
use crate::common::fingerprints::FINGERPRINT_PROMPT;
use crate::common::golden::masked;
use crate::reshares::reshare_two_hsms::started_hsm;

/// The commands that take a holder's key for no ceremony of their own.
const NO_CEREMONIES: [&str; 7] = [
    // It runs `dta ceremony run` and `dta unlock`.
    "init",
    // It runs `dta ceremony restore` and `dta unlock`.
    "restore",
    // It calls holders to the keyboard as `dta ceremony reshare` does.
    "reshare",
    // A holder's own files. They sign nothing for anybody else.
    "holder duplicate",
    "holder forget-log",
    "holder inspect",
    "holder passphrase",
];

const LEAVE: &str = "leave the keyboard. ";
const PASSPHRASE_FOR: &str = "Passphrase for ";
/// `approve NAME` puts the approvals of NAME.toml into the directory NAME.
const APPROVE: &str = "approve() {
  mkdir $1
  for name in xena yves; do dta ceremony approve $1.toml --holder-key $name.holder --passphrase-file passphrase --out $1; done
}
";
const QUESTION: &str = "[y/N] ";
const PRACTISED_SHARE: &str = "[your first copy]: ";
/// Every prompt, by its beginning or its end.
const PROMPTS: [&str; 8] = [
    FINGERPRINT_PROMPT,
    LEAVE,
    PASSPHRASE_FOR,
    QUESTION,
    "Key file",
    // A drill offers every copy of the share.
    "Share file, or paper (",
    "[file]: ",
    "\nPIN: ",
];

/// One ceremony.
struct CeremonyCase<'a> {
    /// The arguments of `dta`. `{alice}` stands for her share in `out`.
    line: &'a str,
    /// The types that implement `Signable` for it.
    signables: &'a [&'a str],
    /// Who attends, in the order in which they are called.
    people: &'a [&'a str],
    /// What each of them must have seen before the question.
    sees: &'a [&'a str],
}

/// A D-TA with the unlock holders alice and bob, the admin holders ann and bea, the recovery holders bea and fred, and the
/// approvers xena and yves. Dave joins in a reshare.
struct TurnsFixture {
    dta: Dta,
    /// The token on which the D-TA is recovered.
    spare: SoftHsm,
    commands: BTreeSet<String>,
    signables: BTreeSet<String>,
}

/// How far the people of one ceremony are.
#[derive(Default)]
struct TurnProgress<'a> {
    has_declined: bool,
    agreed: Vec<&'a str>,
}

#[test]
fn in_every_ceremony_each_holder_sees_agrees_and_signs_in_one_turn_and_a_no_signs_nothing() {
    let mut fixture = TurnsFixture::planned();
    fixture.found();
    fixture.unlock_and_drill();
    fixture.split_and_order();
    fixture.change_hsms();
    fixture.reshare();
    fixture.use_the_so_pin();
    fixture.recover();

    let known = fixture
        .commands
        .iter()
        .map(String::as_str)
        .chain(NO_CEREMONIES);
    let known: BTreeSet<_> = known
        .map(|command| format!("dta-{}", command.replace(' ', "-")))
        .collect();
    let unknown: Vec<_> = fixture
        .commands_with_keys()
        .difference(&known)
        .cloned()
        .collect();
    assert!(
        unknown.is_empty(),
        "give these commands a case: {unknown:?}"
    );
    assert_eq!(
        matters_in_the_source(),
        fixture.signables,
        "give each matter a case"
    );
}

impl TurnsFixture {
    fn planned() -> Self {
        let dta = Dta::before_the_ceremony("east", 1, 1);
        dta.sh(r#"
            for name in alice bob ann bea fred xena yves dave; do dta holder new $name --passphrase-file passphrase; done
            dta ceremony plan --authority east --hsm-config $HSM --m 2 --holder-pub alice.holder.pub --holder-pub bob.holder.pub \
              --admin-m 2 --admin-pub ann.holder.pub --admin-pub bea.holder.pub \
              --domain-m 2 --domain-pub dave.holder.pub --domain-pub fred.holder.pub \
              --approver-pub xena.holder.pub --approver-pub yves.holder.pub > plan.toml"#)
        .ok();
        // The command writes no plan in which somebody holds two shares, so Bea takes Dave's place by hand.
        let public = |name: &str| {
            operator_protocol::holder::HolderPublicKeys::parse(
                &std::fs::read(dta.path(&format!("{name}.holder.pub"))).unwrap(),
            )
            .unwrap()
        };
        let dave = public("dave");
        let bea = public("bea");
        let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
        let plan = plan
            .replace("\"dave\"", "\"bea\"")
            .replace(&dave.sign_key.to_string(), &bea.sign_key.to_string())
            .replace(&dave.recipient.to_string(), &bea.recipient.to_string())
            .replacen(
                "plan = 1\n",
                "plan = 1\nsome_hold_two = \"some people hold shares of two sets\"\n",
                1,
            );
        std::fs::write(dta.path("plan.toml"), plan).unwrap();
        Self {
            dta,
            spare: SoftHsm::new().unwrap(),
            commands: BTreeSet::new(),
            signables: BTreeSet::new(),
        }
    }

    fn found(&mut self) {
        self.attend(CeremonyCase {
            line: "ceremony approve plan.toml --holder-key xena.holder --json",
            signables: &["ApprovalSubject"],
            people: &["xena"],
            sees: &[
                "east: 2 of 2 holders unlock",
                "encrypted to its holder's key",
                "age1",
                "The plan's fingerprint:",
            ],
        });
        // An approval that exists is refused before the question.
        let mut again = self.start("ceremony approve plan.toml --holder-key xena.holder");
        again.answer(PASSPHRASE_FOR, PASSPHRASE);
        assert_ends(again, 6, &["-xena.approval already exists"]);
        self.dta.sh("dta ceremony approve plan.toml --holder-key yves.holder --passphrase-file passphrase").ok();
        let hsm = self.dta.hsm.config_path();
        let so_pin = self.dta.hsm.so_pin_path();
        let hsm = hsm.display();
        let so_pin = so_pin.display();
        let run = format!(
            "ceremony run plan.toml --approval . --state-dir state --hsm-config {hsm} --out out --so-pin-file {so_pin}"
        );
        for line in ["ceremony rehearse plan.toml", &run] {
            self.attend(CeremonyCase {
                line,
                signables: &["ManifestOffer"],
                people: &["alice", "bob", "ann", "bea", "fred"],
                sees: &[
                    "east is initialised with this manifest",
                    "2 of xena, yves",
                    "You receive",
                ],
            });
        }
        self.dta.start();
    }

    fn unlock_and_drill(&mut self) {
        self.attend(CeremonyCase {
            line: "unlock --share {alice} --holder-key alice.holder --no-wait",
            signables: &["AnswerableSession"],
            people: &["alice"],
            sees: &["east asks for: unlock"],
        });
        self.dta.sh("dta session request --out unlock.txt").ok();
        self.attend(CeremonyCase {
            line: "answer unlock.txt --purpose unlock --share {bob} --holder-key bob.holder --out bob.txt",
            signables: &["AnswerableSession"],
            people: &["bob"],
            sees: &["east asks for: unlock"],
        });
        self.dta
            .sh("dta session submit bob.txt; dta backup --out one.backup")
            .ok();
        // Without the transcript, the shares pass for the holders' own copies.
        self.dta.sh("mv out/transcript.json .").ok();
        self.attend(CeremonyCase {
            line: "ceremony drill --backup one.backup --share {bob} --share {alice} --holder-key alice.holder --holder-key bob.holder",
            signables: &["AnswerableSession"],
            people: &["alice", "bob"],
            sees: &["east asks for: drill"],
        });
        self.attend(CeremonyCase {
            line: "ceremony drill --domain --backup one.backup --out report.json",
            signables: &["DraftDrillReport"],
            people: &["bea", "fred"],
            sees: &[
                "A drill of the recovery quorum of east",
                "time now",
                "sign a report",
            ],
        });
        self.dta
            .sh("dta ceremony drill --record report.json; mv transcript.json out")
            .ok();
    }

    fn split_and_order(&mut self) {
        self.dta.wait_for_the_proxy();
        let mut west = Dta::initialise("west", 1, 1);
        west.start();
        west.unlock(&[1]);
        let acme = TestCustomer::register(&[&self.dta, &west], "acme");
        let words = acme.propose_split("--new");
        acme.join(&self.dta, &[&self.dta, &west], &words, &[]).ok();
        self.stop_the_split_twice();
        self.dta.sh("dta customer join acme --abort").ok();
        acme.propose_split("");
        acme.join(&self.dta, &[&self.dta, &west], &words, &[]).ok();
        self.dta
            .sh("dta customer join acme --request --out split.txt")
            .ok();
        for (line, people) in [
            (
                "answer split.txt --purpose split --holder-key bob.holder --out bob-split.txt",
                &["bob"][..],
            ),
            // Bob's answer is in the directory.
            ("customer join acme", &["alice"]),
        ] {
            self.attend(CeremonyCase {
                line,
                signables: &["VerifiedSplitRequest"],
                people,
                sees: &["east asks for: split", "any 2 of these 2 parties", &words],
            });
        }
        self.dta.sh("dta customer join acme --abort").ok();

        let next = TestCustomer::register(&[], "next");
        let order = acme.sign_key(&self.dta, &next.arg("customer.pub"), &[]);
        self.dta
            .sh(&format!(
                "head -n 11 {order} > acme.key-order; mkdir orders"
            ))
            .ok();
        self.attend(CeremonyCase {
            line: "ceremony approve acme.key-order --of plan.toml --holder-key xena.holder --out orders",
            signables: &["ApprovalSubject"],
            people: &["xena"],
            sees: &["customer acme", &next.key.verifying_key().keyid()],
        });
    }

    /// Bob signs. Neither Ctrl-C nor Alice's "no" withdraws his signature, and the tool says so.
    fn stop_the_split_twice(&self) {
        let assert_open = |terminal: Pty, code, error: &str| {
            let note = [
                "note: The split stays open until 2",
                "Already signed by bob. To withdraw the split, run `dta customer join acme --abort`.",
                error,
            ];
            assert_ends(terminal, code, &note);
        };
        let mut terminal = self.start("customer join acme");
        terminal.answer("Are the holders here to sign?", "y");
        for (name, answer) in [("alice", "n"), ("bob", "y")] {
            terminal.answer("Key file (", &format!("{name}.holder"));
            terminal.answer(PASSPHRASE_FOR, PASSPHRASE);
            terminal.answer(QUESTION, answer).answer(LEAVE, "");
        }
        terminal.expect("Key file (").abort_ceremony();
        // The split's 24 words are random, and "undo" can be one of them.
        let screen = masked(&terminal.screen());
        assert!(
            screen.contains("the key of alice signed nothing") && !screen.contains("undo"),
            "{screen}"
        );
        assert_open(terminal, 1, "error: interrupted at the keyboard");

        let mut terminal = self.start("customer join acme --holder-key alice.holder");
        terminal
            .answer(PASSPHRASE_FOR, PASSPHRASE)
            .answer(QUESTION, "n");
        assert_open(
            terminal,
            4,
            "error: you did not agree; your key signed nothing",
        );
    }

    fn change_hsms(&mut self) {
        let second = started_hsm();
        let socket = second.socket().display().to_string();
        self.dta
            .sh(&format!(
                "{APPROVE}dta hsm plan --add --hsm-socket {socket} > add.toml; approve add"
            ))
            .ok();
        self.attend(CeremonyCase {
            line: &format!("hsm add add.toml --hsm-socket {socket} --out added --approval add"),
            signables: &["VerifiedHsmChange"],
            people: &["alice", "bob"],
            sees: &["east asks for: hsm-add", "add: HSM"],
        });
        let serial = self.dta.hsms()[1]["serial"].clone();
        self.dta
            .sh(&format!(
                "{APPROVE}dta hsm plan --remove {serial} > remove.toml; approve remove
             dta hsm remove remove.toml --open --hsm-socket {socket} --approval remove
             dta hsm remove --request --out hsm.txt"
            ))
            .ok();
        let mut nobody = self.start("hsm remove remove.toml --out removed");
        nobody.answer("Key file (", "none");
        let note = [
            "note: The change of HSMs stays open until 2",
            "Nobody has signed yet. To withdraw the change of HSMs, run `dta hsm remove --abort`.",
        ];
        assert_ends(nobody, 2, &note);
        for (line, people) in [
            (
                "answer hsm.txt --purpose hsm-remove --plan remove.toml --holder-key bob.holder --out bob-hsm.txt",
                &["bob"][..],
            ),
            (
                "hsm remove remove.toml --out removed --holder-key alice.holder --holder-key bob.holder",
                &["alice", "bob"],
            ),
        ] {
            self.attend(CeremonyCase {
                line,
                signables: &["VerifiedHsmChange"],
                people,
                sees: &["remove: HSM", "are then destroyed"],
            });
        }
        assert_eq!(self.dta.hsms().len(), 1);
    }

    fn reshare(&mut self) {
        self.dta.sh(&format!(r#"{APPROVE}
            dta ceremony plan --authority east --hsm-config $HSM --m 2 --no-approvers --succeeds $(dta ceremony reshare --hash) \
              --holder-pub alice.holder.pub --holder-pub dave.holder.pub > reshare.toml
            approve reshare; dta ceremony reshare reshare.toml --open --approval reshare; dta ceremony reshare --request --out reshare.txt
            dta ceremony reshare --abort"#))
        .ok();
        for (line, people) in [
            (
                "answer reshare.txt --purpose reshare --plan reshare.toml --share {alice} --holder-key alice.holder --dir far --out far.txt",
                &["alice"][..],
            ),
            (
                "ceremony reshare reshare.toml --out reshared --approval reshare",
                &["alice", "bob", "dave"],
            ),
        ] {
            self.attend(CeremonyCase {
                line,
                signables: &["ReshareRole"],
                people,
                sees: &["east asks for: reshare", "joining: dave; leaving: bob"],
            });
        }
        assert_eq!(self.dta.status()["set"]["epoch"], 2);
    }

    fn use_the_so_pin(&mut self) {
        (self.dta.proxy, self.dta.authority) = (None, None);
        self.dta.hsm.stop();
        let machine = format!(
            "--state-dir state --hsm-config {}",
            self.dta.hsm.config_path().display()
        );
        self.dta.sh(&format!(
            "dta ceremony plan --authority east --hsm-config $HSM --m 1 --holder-pub alice.holder.pub --admin-m 2 \
               --admin-pub ann.holder.pub --admin-pub bob.holder.pub \
               --follows $(dta ceremony admin status {machine} | awk -F '[ ,]' 'NR == 1 {{ print $3 }}') > renew.toml"
        )).ok();
        self.attend(CeremonyCase {
            line: &format!("ceremony admin renew {machine} --plan renew.toml --out admin-2"),
            signables: &["RenewalAuthorisation", "AdminRenewal"],
            people: &["ann", "bea", "bob"],
            sees: &[
                "east uses its SO PIN for: a new admin set",
                "bea is removed from the admin set",
            ],
        });
        let [ann, bob] = ["ann", "bob"].map(|name| self.share("admin-2", &format!("admin-{name}")));
        self.attend(CeremonyCase {
            line: &format!(
                "ceremony admin reset-pin {machine} --user-pin-out new-pin --out admin-3 --share {ann} --share {bob} \
                 --holder-key ann.holder --holder-key bob.holder"
            ),
            signables: &["RenewalAuthorisation"],
            people: &["ann", "bob"],
            sees: &["a new user PIN on HSM", "sign this record"],
        });
    }

    /// Recovers the D-TA as it was founded, and hands the new token's SO PIN to the first admin set.
    fn recover(&mut self) {
        let hsm = self.spare.config_path();
        let so_pin = self.spare.so_pin_path();
        let hsm = hsm.display();
        let so_pin = so_pin.display();
        let (name, value) = self.spare.environment();
        self.dta.sh(&format!(
            "{}={} dta ceremony plan --authority east --hsm-config {hsm} --m 1 --holder-pub dave.holder.pub \
               --succeeds out/manifest.json > recover.toml",
            name.display(),
            value.display()
        )).ok();
        let machine = format!("--state-dir recovered --hsm-config {hsm}");
        self.attend(CeremonyCase {
            line: &format!("ceremony recover recover.toml --backup one.backup --without-pins {machine} --out recovery"),
            signables: &["RecoveryAuthorisation", "ManifestOffer"],
            people: &["bea", "fred", "dave"],
            sees: &["east is recovered with this manifest", "joining: dave; leaving: alice, bob"],
        });
        self.attend(CeremonyCase {
            line: &format!("ceremony admin finish {machine} --so-pin-file {so_pin}"),
            signables: &["FinishAuthorisation"],
            people: &["ann", "bea"],
            sees: &["to finish a change of the admin set"],
        });
    }

    /// Takes the people through a ceremony. If the first "no" ends the command, they begin again.
    fn attend(&mut self, case: CeremonyCase<'_>) {
        let mut turns = TurnProgress::default();
        let mut output = self.run(&case, &mut turns);
        if output.code == 4 && turns.has_declined && turns.agreed.is_empty() {
            assert!(
                output.stdout.contains("you did not agree"),
                "{}",
                output.stdout
            );
            output = self.run(&case, &mut turns);
        }
        assert_eq!(output.code, 0, "{}: {}", case.line, output.stdout);
        turns.agreed.sort_unstable();
        let everybody = Vec::from_iter(BTreeSet::from_iter(case.people.iter().copied()));
        assert_eq!(turns.agreed, everybody, "{}: {}", case.line, output.stdout);

        let words = case
            .line
            .split(' ')
            .take_while(|word| !word.contains('.') && !word.starts_with('-') && *word != "acme");
        self.commands.insert(Vec::from_iter(words).join(" "));
        self.signables
            .extend(case.signables.iter().map(|matter| (*matter).to_owned()));
    }

    /// Runs the command once. Everybody does as the screen says, and so leaves when told to.
    fn run<'a>(&self, case: &CeremonyCase<'a>, turns: &mut TurnProgress<'a>) -> CommandOutput {
        let mut terminal = self.start(case.line);
        let is_rehearsal = case.line.contains("rehearse");
        // Who has typed a passphrase and has not been asked yet, and the traces from before that passphrase.
        let mut unasked: Option<(&str, SignatureTraces)> = None;
        // Who has said no since the last prompt.
        let mut declined: Option<(&str, SignatureTraces)> = None;
        // Whether somebody has answered the question, and has not left yet.
        let mut is_taken = false;
        loop {
            let prompt = terminal.expect_any(&PROMPTS);
            let context = format!("{}:\n{}", case.line, terminal.screen());
            if let Some((name, before)) = declined.take() {
                self.assert_no_new_traces(name, &before, &context);
            }
            let Some((prompt, shown)) = prompt else {
                assert!(
                    unasked.is_none(),
                    "a key was opened, and its holder not asked; {context}"
                );
                return terminal.end();
            };
            let next = || {
                let waiting = case
                    .people
                    .iter()
                    .copied()
                    .filter(|name| !turns.agreed.contains(name));
                let is_called = |name: &&str| shown.contains(&format!("{name}'s turn"));
                waiting
                    .clone()
                    .find(is_called)
                    .or(waiting.clone().next())
                    .unwrap_or_else(|| panic!("a second turn; {context}"))
            };
            let answer = match prompt {
                "Key file" => match terminal.expect_any(&[": "]) {
                    Some((_, offered)) if offered.contains(".holder]") => String::new(),
                    _ => format!("{}.holder", next()),
                },
                "Share file, or paper (" => {
                    self.share("out", &format!("domain-{}", unasked.as_ref().unwrap().0))
                }
                // The drill of a rehearsal opens throw-away shares, and signs nothing.
                PASSPHRASE_FOR if shown.contains("Drill, as after a restart") => {
                    terminal.type_line("rehearsal").expect(PRACTISED_SHARE);
                    String::new()
                }
                FINGERPRINT_PROMPT => self.dta.fingerprint_of("dave"),
                PASSPHRASE_FOR => {
                    assert!(
                        unasked.is_none() && !is_taken,
                        "a second key is opened in one turn; {context}"
                    );
                    let (_, file) = terminal.expect_any(&[".holder: "]).unwrap();
                    let name = *case.people.iter().find(|name| **name == file).unwrap();
                    unasked = Some((name, self.traces(name)));
                    if is_rehearsal {
                        "rehearsal"
                    } else {
                        PASSPHRASE
                    }
                    .to_owned()
                }
                QUESTION => match unasked.take() {
                    Some((name, before)) => {
                        assert_seen(case, name, &shown);
                        self.assert_no_new_traces(name, &before, &context);
                        is_taken = true;
                        if std::mem::replace(&mut turns.has_declined, true) {
                            turns.agreed.push(name);
                            "y".to_owned()
                        } else {
                            declined = Some((name, before));
                            "n".to_owned()
                        }
                    }
                    None => {
                        assert!(shown.contains(" here"), "a question for nobody; {context}");
                        "y".to_owned()
                    }
                },
                _ => {
                    assert!(
                        unasked.is_none(),
                        "a holder goes on without being asked; {context}"
                    );
                    is_taken &= prompt != LEAVE;
                    String::new()
                }
            };
            terminal.type_line(&answer);
        }
    }

    fn start(&self, line: &str) -> Pty {
        let argument = |word: &str| match word.strip_prefix('{') {
            Some(name) => self.share("out", &format!("unlock-{}", name.trim_end_matches('}'))),
            None => word.to_owned(),
        };
        let arguments: Vec<_> = line.split(' ').map(argument).collect();
        let is_on_spare = line.contains("--state-dir recovered");
        let (name, value) = if is_on_spare {
            &self.spare
        } else {
            &self.dta.hsm
        }
        .environment();
        let socket = self.dta.arg("operator.sock");
        let environment = [
            (name.to_str().unwrap(), value.to_str().unwrap()),
            ("DTA_SOCKET", &socket),
        ];
        self.dta.on_terminal_with(
            "vt100",
            &crate::ceremonies::admin::as_strs(&arguments),
            &environment,
        )
    }

    /// The share in `directory` whose name has this set and holder, as in `unlock-alice`.
    fn share(&self, directory: &str, label: &str) -> String {
        let files = files_in(&self.dta.path(directory));
        let mut names = files
            .iter()
            .map(|file| file.file_name().unwrap().to_str().unwrap());
        format!(
            "{directory}/{}",
            names.find(|name| name.contains(label)).unwrap()
        )
    }

    fn traces(&self, holder: &str) -> SignatureTraces {
        let mut files = files_in(&self.dta.path(""));
        files.retain(|file| {
            !file.starts_with(self.dta.path("state")) && !file.starts_with(self.dta.path("anchor"))
        });
        let entries = match self.dta.authority {
            Some(_) => self.dta.audit_entries(),
            None => Vec::new(),
        };
        let names =
            |entry: &&serde_json::Value| entry.to_string().contains(&format!("\"{holder}\""));
        SignatureTraces {
            files,
            entries: entries.iter().filter(names).count(),
        }
    }

    #[track_caller]
    fn assert_no_new_traces(&self, holder: &str, before: &SignatureTraces, context: &str) {
        let now = self.traces(holder);
        let new: Vec<_> = now.files.difference(&before.files).collect();
        assert!(new.is_empty(), "{new:?} without a yes; {context}");
        assert_eq!(
            now.entries, before.entries,
            "the log names {holder} without a yes; {context}"
        );
    }

    /// The commands that have the flag `--holder-key`, as their manual pages are called.
    fn commands_with_keys(&self) -> BTreeSet<String> {
        let script = r"dta manual --out manual; cd manual/man/man1; grep -lF '\fB\-\-holder\-key' * | sed 's/\.1$//'";
        self.dta
            .sh(script)
            .ok()
            .lines()
            .map(str::to_owned)
            .collect()
    }
}

/// What a holder's signature would leave behind: a file, or an entry of the running authority that names the holder.
struct SignatureTraces {
    files: BTreeSet<PathBuf>,
    entries: usize,
}

/// Asserts that these lines, between a person's passphrase and the question, say what is asked, and of whom.
#[track_caller]
fn assert_seen(case: &CeremonyCase<'_>, name: &str, shown: &str) {
    let flat = Vec::from_iter(shown.split_whitespace()).join(" ");
    let you = format!("{name} <- you");
    let is_holder = !case.signables.contains(&"ApprovalSubject");
    for part in case.sees.iter().copied().chain(is_holder.then_some(&*you)) {
        assert!(
            flat.contains(part),
            "{}: {name} does not see {part:?} in:\n{shown}",
            case.line
        );
    }
}

/// Asserts that the command ends with this exit code, and has shown each of these texts.
#[track_caller]
fn assert_ends(terminal: Pty, code: i32, texts: &[&str]) {
    let output = terminal.end();
    assert_eq!(output.code, code, "{}", output.stdout);
    let flat = Vec::from_iter(output.stdout.split_whitespace()).join(" ");
    for text in texts {
        assert!(
            flat.contains(text),
            "{text:?} is not in:\n{}",
            output.stdout
        );
    }
}

/// The types that implement `Signable`. A holder's key signs only for one of them.
fn matters_in_the_source() -> BTreeSet<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = ["ceremony/src", "crates/holder/src", "src"]
        .into_iter()
        .flat_map(|directory| files_in(&root.join(directory)));
    let texts = Vec::from_iter(files.filter_map(|file| std::fs::read_to_string(file).ok()));
    let named = texts
        .iter()
        .flat_map(|text| text.split("Signable for ").skip(1));
    named
        .map(|rest| {
            rest.chars()
                .take_while(char::is_ascii_alphanumeric)
                .collect()
        })
        .collect()
}

fn files_in(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = directory
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| {
        if path.is_dir() {
            files_in(&path)
        } else {
            [path].into()
        }
    };
    paths.flat_map(below).collect()
}
