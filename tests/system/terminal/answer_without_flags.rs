//! `dta answer request.txt`, without a flag, on a holder's own machine.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::common::shell_commands::assert_contains;
use crate::holder_page::with_approvers;
use crate::reshares::reshare_driver::ReshareDriver;

/// A home directory with one holder's files.
struct HolderHome(PathBuf);

impl HolderHome {
    fn with(dta: &Dta, name: &str, files: &[PathBuf]) -> Self {
        let home = dta.path(name);
        fs::create_dir(&home).unwrap();
        for file in files {
            fs::copy(file, home.join(file.file_name().unwrap())).unwrap();
        }
        Self(home)
    }

    fn answer(&self) -> Pty {
        self.run("answer request.txt")
    }

    fn run(&self, line: &str) -> Pty {
        let place = PtyOptions {
            directory: &self.0,
            environment: &[("HOME", self.0.to_str().unwrap())],
            term: "vt100",
        };
        Pty::start(place, line)
    }

    /// The one file whose name has this beginning and this end.
    #[track_caller]
    fn file(&self, start: &str, end: &str) -> String {
        let paths = self.0.read_dir().unwrap().map(|file| file.unwrap().path());
        let fits =
            |path: &PathBuf| name_of(path).starts_with(start) && name_of(path).ends_with(end);
        let found = Vec::from_iter(paths.filter(fits));
        assert_eq!(found.len(), 1, "{start}...{end}: {found:?}");
        found[0].display().to_string()
    }
}

fn name_of(file: &Path) -> &str {
    file.file_name().unwrap().to_str().unwrap()
}

/// What the holder is shown from here to the next question.
fn up_to_the_question(terminal: &mut Pty) -> String {
    terminal.expect_any(&["[y/N] "]).expect("a question").1
}

/// Answers the three prompts with which every answer begins.
fn open_key(terminal: &mut Pty, purpose: &str) {
    terminal.answer("type the word:", purpose);
    terminal.answer("Key file (a number or a path) [1]:", "");
    terminal.answer("Passphrase for", PASSPHRASE);
}

/// The hashes, keys and ids on a screen.
fn hex_in(screen: &str) -> Vec<&str> {
    let runs = screen.split(|c: char| !c.is_ascii_hexdigit());
    runs.filter(|run| run.len() >= 32).collect()
}

#[test]
fn an_unlock_needs_no_flag_and_keeps_its_hashes_for_whoever_asks() {
    let mut dta = Dta::initialise("home", 1, 2);
    dta.start();
    dta.sh("dta session open; dta session request --out request.txt")
        .ok();
    // A colleague's share is there too.
    let files = [
        dta.holder_key(2),
        dta.share(1),
        dta.share(2),
        dta.path("request.txt"),
    ];
    let laptop = HolderHome::with(&dta, "laptop", &files);
    let share = dta.share(2);

    let mut terminal = laptop.answer();
    terminal
        .answer("type the word:", "")
        .answer("type the word:", "unlock");
    terminal.expect("1  ./home-holder-2.holder");
    terminal.answer("Key file (a number or a path) [1]:", name_of(&share));
    terminal.expect("holder key").answer("[1]:", MISPLACED);
    assert_not_repeated(&mut terminal, "[1]:").type_line("");
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect(&format!("Share file: ./{}", name_of(&share)));

    let first = up_to_the_question(&mut terminal);
    assert_contains(&first, "home asks for: unlock");
    assert_contains(&first, "home-holder-2  <- you");
    assert_contains(&first, "type d");
    assert!(hex_in(&first).is_empty(), "{first}");

    let details = up_to_the_question(terminal.type_line("d"));
    assert_contains(&details, "home asks for: unlock");
    assert_contains(&details, &format!("authority {}", dta.authority_id()));
    terminal.type_line("y");
    assert_no_secret(&terminal.end().ok());

    let answer = laptop.file("home-unlock-", "-home-holder-2.txt");
    dta.operator(&format!("session submit {answer:?}")).ok();
    assert_eq!(dta.status()["state"], "unlocked");

    // A second answer leaves the first alone.
    let mut terminal = laptop.answer();
    open_key(&mut terminal, "unlock");
    terminal.expect("Nothing has changed since your last answer.");
    terminal.answer("[y/N]", "y");
    terminal.end().ok();
    laptop.file("home-unlock-", "-home-holder-2-2.txt");
}

#[test]
fn a_reshare_needs_no_flag_from_an_old_holder_or_a_new_one() {
    let mut dta = Dta::initialise("home", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let reshare = ReshareDriver::new(&dta, 2, 2);
    reshare.write_plan();
    dta.sh("dta ceremony reshare reshare.toml --open; dta ceremony reshare --request --out request.txt").ok();
    let plan = base::sha256(&fs::read(dta.path("reshare.toml")).unwrap()).to_string();
    // Only one of these is a plan.
    let sent = ["request.txt", "proxy.toml", "reshare.toml"].map(|name| dta.path(name));

    for (number, old_share) in [(1, Some(dta.share(1))), (2, None)] {
        let name = reshare.name(number);
        let own = [reshare.key(number)].into_iter().chain(old_share.clone());
        let laptop = HolderHome::with(&dta, &name, &Vec::from_iter(own.chain(sent.clone())));

        let mut terminal = laptop.answer();
        open_key(&mut terminal, "reshare");
        if old_share.is_some() {
            terminal.expect("Share file: ./home-unlock-");
        }
        // The plan lies with the request, so it may be the operator's.
        terminal.expect("1  ./reshare.toml");
        terminal.answer(
            "The plan that you reviewed (a number or a path) [1]:",
            "proxy.toml",
        );
        terminal
            .expect("error: proxy.toml is not a plan")
            .answer("[1]:", "");
        terminal.confirm_fingerprints(&dta);

        // Only the holder can check the plan.
        let first = up_to_the_question(&mut terminal);
        assert_contains(&first, "joining: home-new-2");
        assert_contains(&first, &format!("You receive new share {number}"));
        assert_eq!(
            first.contains("You present your old share"),
            old_share.is_some()
        );
        assert_eq!(hex_in(&first), [&plan], "{first}");

        assert_contains(up_to_the_question(terminal.type_line("d")), "new set ");
        terminal.type_line("y").answer("PIN:", "");
        terminal.end().ok();

        let answer = laptop.file("home-reshare-", &format!("-{name}.txt"));
        dta.operator(&format!("ceremony reshare --submit {answer:?}"))
            .ok();
        dta.sh(&format!(
            "mkdir -p reshare; cp {name}/*-2-{number}-1.share reshare"
        ))
        .ok();
    }

    dta.sh("dta ceremony reshare --commit --out papers; dta lock")
        .ok();
    reshare.unlock(&[1, 2]);
}

#[test]
fn the_request_alone_never_chooses_the_plan_that_a_holder_reviewed() {
    let mut dta = Dta::initialise("home", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let reshare = ReshareDriver::new(&dta, 1, 2);
    reshare.write_plan();
    let laptop = HolderHome::with(&dta, "laptop", &[]);
    dta.sh(
        "dta ceremony reshare reshare.toml --open; mkdir laptop/{stick,mail}
        dta ceremony reshare --request --out laptop/mail/request.txt
        cp holders/home-holder-1.holder $SHARE1 laptop/stick; cp reshare.toml laptop/mail",
    )
    .ok();
    let begin = || {
        let mut terminal = laptop.run("answer mail/request.txt");
        open_key(&mut terminal, "reshare");
        terminal
    };
    let question = "The plan that you reviewed (a number or a path) [1]:";

    // Only the copy that came with the request is at hand, and the plan of a past ceremony.
    dta.sh("sed /^succeeds/d reshare.toml >laptop/mail/first.toml")
        .ok();
    begin()
        .expect("1  mail/reshare.toml")
        .expect(question)
        .kill();

    // The holder has reviewed another version, which is offered first.
    dta.sh("sed 's/home-new-2/home-new-3/' reshare.toml >laptop/stick/reviewed.toml")
        .ok();
    let mut terminal = begin();
    terminal
        .expect("1  ./stick/reviewed.toml")
        .answer(question, "");
    let refusal = terminal.end();
    assert_eq!(refusal.code, 4, "{}", refusal.stdout);

    // The holder has kept both versions.
    dta.sh("cp reshare.toml laptop/stick").ok();
    begin().expect(question).kill();

    // The operator has sent a second folder, with the plan beside a link to the key file or beside a copy of it.
    for forge in ["ln -s", "cp"] {
        dta.sh(&format!(
            "cd laptop; rm -f stick/*.toml; mkdir extra; cp mail/reshare.toml extra
            {forge} $PWD/stick/*.holder extra"
        ))
        .ok();
        begin().expect(question).kill();
        dta.sh("rm -r laptop/extra").ok();
    }

    dta.sh("cp reshare.toml laptop/stick").ok();
    let mut terminal = begin();
    terminal.expect("Plan, beside your key file: ./stick/reshare.toml");
    terminal.confirm_fingerprints(&dta);
    terminal.answer("[y/N]", "y").answer("PIN:", "");
    terminal.end().ok();
}

#[test]
fn only_a_holder_who_approved_the_plan_is_not_asked_for_it() {
    let mut dta = Dta::initialise("home", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    let reshare = ReshareDriver::new(&dta, 2, 3);
    reshare.write_plan();
    let plan = fs::read_to_string(dta.path("reshare.toml")).unwrap();
    fs::write(dta.path("reshare.toml"), with_approvers(&plan)).unwrap();
    dta.sh(
        "for key in holders/home-holder-1.holder new-holders/home-new-2.holder; do
            dta ceremony approve reshare.toml --holder-key $key --passphrase-file passphrase
        done
        dta ceremony reshare reshare.toml --open $(printf -- '--approval %s ' *.approval)
        dta ceremony reshare --request --out request.txt",
    )
    .ok();

    for (number, shown) in [
        (2, "Plan, which you approved: ./reshare.toml"),
        (3, "The plan that you reviewed ("),
    ] {
        let files = [
            reshare.key(number),
            dta.path("request.txt"),
            dta.path("reshare.toml"),
        ];
        let mut terminal = HolderHome::with(&dta, &reshare.name(number), &files).answer();
        open_key(&mut terminal, "reshare");
        terminal.expect(shown).kill();
    }
}

#[test]
fn several_requests_need_no_flag_and_one_passphrase() {
    let mut dta = Dta::initialise("home", 1, 1);
    dta.start();
    dta.sh("dta session open; dta session request --out request.txt; echo hello >other.txt")
        .ok();
    let files = [
        dta.holder_key(1),
        dta.share(1),
        dta.path("request.txt"),
        dta.path("other.txt"),
    ];
    let laptop = HolderHome::with(&dta, "laptop", &files);

    let mut terminal = laptop.run("answer request.txt other.txt");
    terminal.answer("type the word:", "drill");
    let refusal = terminal.end().stdout;
    assert_contains(&refusal, "answered 0 of 2 requests");
    assert!(!refusal.contains("Key file"), "{refusal}");

    let mut terminal = laptop.run("answer request.txt other.txt");
    open_key(&mut terminal, "unlock");
    terminal.answer("[y/N]", "y");
    assert_contains(terminal.end().stdout, "answered 1 of 2 requests");
    let answer = laptop.file("home-unlock-", ".txt");
    dta.operator(&format!("session submit {answer:?}")).ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_holder_who_has_taken_a_new_share_is_warned_of_a_request_for_the_old_one() {
    let mut dta = Dta::initialise("home", 1, 1);
    dta.start();
    dta.unlock(&[1]);
    ReshareDriver::new(&dta, 1, 2).write_plan();

    let warning = "This request is for epoch 1, but a reshare has given you a share of epoch 2";
    let taken = dta.sh("dta ceremony reshare reshare.toml --open; dta ceremony reshare --request --out reshare.txt
        dta answer reshare.txt --purpose reshare --plan reshare.toml $KEY1 --dir later --out answer.txt 2>&1");
    assert!(!taken.ok().contains("has given you"));

    dta.sh("dta ceremony reshare --abort; dta lock; dta session open; dta session request --out unlock.txt").ok();
    for command in [
        "dta answer unlock.txt --purpose unlock --out second.txt",
        "dta unlock",
    ] {
        let shown = dta
            .sh(&format!("{command} --share $SHARE1 $KEY1 2>&1"))
            .ok();
        assert_contains(Vec::from_iter(shown.split_whitespace()).join(" "), warning);
    }
}
