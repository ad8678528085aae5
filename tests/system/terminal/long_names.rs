//! With names of maximum length, every ceremony and unlock screen still fits 80 columns, and no name is cut.

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;

use super::*;
use crate::common::arguments::IntoArguments;
use crate::common::fingerprints::FINGERPRINT_PROMPT;
use crate::common::write_holder;

/// The maximum length of a holder's or an authority's name.
const MAX_NAME_LEN: usize = 64;
const YES: (&str, &str) = ("[y/N]", "y");

/// A D-TA whose names differ in their last letters only.
struct LongNamesDta {
    dta: Dta,
    authority: String,
}

impl LongNamesDta {
    fn planned() -> Self {
        // The test's holders are named after their D-TA: `...-holder-1`.
        let name = "n".repeat(MAX_NAME_LEN - "-holder-1".len());
        let dta = Dta::before_the_ceremony(&name, 2, 2);
        let long = Self {
            authority: format!("{name}authority"),
            dta,
        };
        assert_eq!(long.authority.len(), MAX_NAME_LEN);
        assert_eq!(long.dta.holder(1).len(), MAX_NAME_LEN);
        let passphrase = Passphrase::from_file(&long.dta.path("passphrase")).unwrap();
        for person in ["admin", "domain", "newdomain", "xena", "yves", "unlocknew"] {
            let holder = HolderSecrets::generate(&long.name(person).parse().unwrap()).unwrap();
            write_holder(&holder, &long.dta.path("holders"), &passphrase);
        }
        let founding = long.plan(&["1", "2"], &[("admin", "admin"), ("domain", "domain")]);
        std::fs::write(long.dta.path("plan.toml"), founding).unwrap();
        long
    }

    /// A person's name. Holders of the unlock set go by their numbers.
    fn name(&self, person: &str) -> String {
        match person.parse() {
            Ok(number) => self.dta.holder(number),
            Err(_) => format!("{}{person}", "n".repeat(MAX_NAME_LEN - person.len())),
        }
    }

    fn key(&self, person: &str) -> String {
        format!("holders/{}.holder", self.name(person))
    }

    /// A plan with these unlock holders and one holder for each further set.
    fn plan(&self, unlock: &[&str], further: &[(&str, &str)]) -> String {
        let hsm = self.dta.hsm.config_path().display().to_string();
        let mut words = vec!["ceremony".to_owned(), "plan".to_owned()];
        let mut flag = |name: &str, value: String| words.extend([name.to_owned(), value]);
        let public = |person| self.dta.arg(&format!("{}.pub", self.key(person)));
        flag("--authority", self.authority.clone());
        flag("--hsm-config", hsm);
        flag("--m", "2".to_owned());
        unlock
            .iter()
            .for_each(|person| flag("--holder-pub", public(person)));
        for (set, person) in further {
            flag(&format!("--{set}-m"), "1".to_owned());
            flag(&format!("--{set}-pub"), public(person));
        }
        for person in ["xena", "yves"] {
            flag("--approver-pub", public(person));
        }
        self.dta.dta(&words).ok()
    }

    /// Runs a command at a terminal. Returns the screen without the typed input, which can be any length.
    #[track_caller]
    fn shows(&self, words: impl IntoArguments, answers: &[(&str, &str)]) -> String {
        let words = words.into_arguments();
        let mut terminal = self.dta.on_terminal("vt100", &words);
        for (prompt, answer) in answers {
            terminal.answer(prompt, answer);
        }
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 0, "{words:?}: {stdout}");
        assert_no_secret(&stdout);
        let typed = answers.iter().filter(|(_, answer)| !answer.is_empty());
        let screen = typed.fold(stdout, |screen, (_, answer)| {
            screen.replace(&format!(": {answer}\n"), ":\n")
        });
        assert!(!screen.trim().is_empty(), "{words:?} shows nothing");
        // A script begins each sheet with a form feed.
        assert_plain(&screen.replace('\u{c}', ""));
        screen
    }

    /// The approvers' files of a plan, as arguments.
    fn approved(&self, plan: &str) -> Vec<String> {
        let mut words = Vec::new();
        for person in ["xena", "yves"] {
            let key = self.key(person);
            let into = format!("{plan}-{person}");
            std::fs::create_dir(self.dta.path(&into)).unwrap();
            self.shows(
                &format!("ceremony approve {plan:?} --holder-key {key:?} --out {into:?}"),
                &[("Passphrase for", PASSPHRASE), YES],
            );
            let mut files = std::fs::read_dir(self.dta.path(&into)).unwrap();
            let file = files.next().unwrap().unwrap().path();
            words.extend(["--approval".to_owned(), file.display().to_string()]);
        }
        words
    }

    /// The share of a set in the directory `dir`, as somebody here types it.
    fn share(&self, dir: &str, set: &str, index: u8) -> String {
        let wanted = format!("-{index}-1.share");
        let files = std::fs::read_dir(self.dta.path(dir)).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let name = names.find(|name| name.contains(set) && name.ends_with(&wanted));
        format!("{dir}/{}", name.unwrap())
    }
}

/// The id of a set in a manifest.
fn set_of(manifest: &serde_json::Value, kind: &str) -> String {
    let manifest = &manifest["manifest"];
    let id = match kind {
        "domain" => &manifest["domain"]["set"]["set_id"],
        kind => &manifest[kind]["set_id"],
    };
    id.as_str()
        .unwrap_or_else(|| panic!("{manifest}"))
        .to_owned()
}

fn read_json(dta: &Dta, file: &str) -> serde_json::Value {
    serde_json::from_slice(&std::fs::read(dta.path(file)).unwrap()).unwrap()
}

#[test]
fn every_screen_has_eighty_columns_with_the_longest_names_and_cuts_none_of_them() {
    let mut long = LongNamesDta::planned();
    let hsm = long.dta.hsm.config_path().display().to_string();
    let so_pin = long.dta.hsm.so_pin_path().display().to_string();
    let socket = long.dta.arg("operator.sock");
    let key = |long: &LongNamesDta, person: &str| long.key(person);
    let one = key(&long, "1");
    let two = key(&long, "2");
    let admin = key(&long, "admin");
    let domain = key(&long, "domain");

    long.shows("ceremony check plan.toml", &[]);
    long.shows("ceremony script plan.toml", &[]);
    let alone = "ceremony rehearse plan.toml --non-interactive";
    long.shows(alone, &[]);
    let approvals = long.approved("plan.toml");
    let machine = ["--state-dir", "state", "--hsm-config", &hsm];
    let run = ["ceremony", "run", "plan.toml", "--out", "out"];
    let run = [&run[..], &machine, &["--so-pin-file", &so_pin]].concat();
    let run: Vec<&str> = run
        .into_iter()
        .chain(approvals.iter().map(String::as_str))
        .collect();
    let mut answers = Vec::new();
    for (at, person) in [&one, &two, &admin, &domain].into_iter().enumerate() {
        answers.extend([
            ("Key file", person.as_str()),
            ("Passphrase for", PASSPHRASE),
        ]);
        answers.extend([YES, ("on paper? [file]:", ""), ("PIN:", "")]);
        if at < 3 {
            answers.push(("Press Enter", ""));
        }
    }
    let founded = long.shows(&run, &answers);
    assert!(founded.contains(&long.name("domain")), "{founded}");
    let manifest = read_json(&long.dta, "out/manifest.json");
    let share =
        |long: &LongNamesDta, kind: &str, index| long.share("out", &set_of(&manifest, kind), index);
    let first = share(&long, "unlock", 1);
    let second = share(&long, "unlock", 2);
    long.shows(
        &format!("holder inspect {first:?} --holder-key {one:?}"),
        &[("Passphrase for", PASSPHRASE)],
    );
    long.shows(
        "ceremony verify --transcript out/transcript.json --manifest out/manifest.json \
         --plan plan.toml",
        &[],
    );

    // Unlock, locally and remotely.
    long.dta.start();
    let at_the_machine = ["--socket", &socket];
    let desk = |long: &LongNamesDta, words: &[&str]| {
        long.shows(&[words, &at_the_machine].concat(), &[]);
    };
    desk(&long, &["session", "open"]);
    desk(&long, &["session", "request", "--out", "request.txt"]);
    let yes = [("Passphrase for", PASSPHRASE), YES];
    let printed = long.shows(
        &format!(
            "answer request.txt --purpose unlock --out answer.txt --share {first:?} --holder-key {one:?}"
        ),
        &yes,
    );
    for name in [&long.authority, &long.name("1"), &long.name("2")] {
        assert!(printed.contains(name), "{name}: {printed}");
    }
    desk(&long, &["session", "submit", "answer.txt"]);
    desk(&long, &["session", "show", "--no-wait"]);
    let people = ["--share", &second, "--holder-key", &two];
    long.shows(&[&["unlock"][..], &people, &at_the_machine].concat(), &yes);
    desk(&long, &["status"]);

    // A backup, and a drill of each set.
    desk(&long, &["backup", "--out", "one.backup"]);
    long.shows("backup inspect one.backup", &[]);
    let drill = ["ceremony", "drill", "--backup", "one.backup"];
    let people = ["--share", &first, "--holder-key", &one];
    let own = [("own copy? [y/N]", "y"), yes[0], yes[1]];
    long.shows(&[&drill[..], &people, &at_the_machine].concat(), &own);
    desk(&long, &["ceremony", "drill", "--close"]);
    let domain_share = share(&long, "domain", 1);
    let people = [
        "--domain",
        "--share",
        &domain_share,
        "--holder-key",
        &domain,
    ];
    long.shows(&[&drill[..], &people].concat(), &own);

    // A reshare to another unlock holder and another recovery quorum, reviewed remotely and carried out at the terminal.
    let hash = long.dta.operator("ceremony reshare --hash").ok();
    let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", hash.trim());
    let next = long.plan(&["1", "unlocknew"], &[("domain", "newdomain")]);
    let next = next.replacen("plan = 1\n", &succeeds, 1);
    std::fs::write(long.dta.path("next.toml"), next).unwrap();
    let approvals = long.approved("next.toml");
    let reshare = ["ceremony", "reshare", "next.toml"];
    let approvals: Vec<&str> = approvals.iter().map(String::as_str).collect();
    desk(&long, &[&reshare[..], &["--open"], &approvals].concat());
    desk(
        &long,
        &["ceremony", "reshare", "--request", "--out", "far.txt"],
    );
    let remote = [
        "answer",
        "far.txt",
        "--purpose",
        "reshare",
        "--plan",
        "next.toml",
        "--dir",
        "far",
        "--out",
        "far-1.txt",
    ];
    let people = ["--share", &first, "--holder-key", &one];
    let voices = [("unlocknew", 0), ("newdomain", 0), ("xena", 1), ("yves", 1)]
        .map(|(person, role)| long.dta.roles_of(&long.name(person))[role].fingerprint());
    let heard = voices
        .each_ref()
        .map(|words| (FINGERPRINT_PROMPT, words.as_str()));
    let pins = [&yes[..1], &heard, &[YES, ("PIN:", "")]].concat();
    let printed = long.shows(&[&remote[..], &people].concat(), &pins);
    for person in ["2", "unlocknew", "domain", "newdomain"] {
        let name = long.name(person);
        assert!(printed.contains(&name), "{name}: {printed}");
    }
    desk(&long, &["ceremony", "reshare", "--submit", "far-1.txt"]);
    desk(&long, &["ceremony", "reshare", "--show"]);
    desk(&long, &["ceremony", "reshare", "--abort"]);
    let here = ["--out", "reshare"];
    let here = [&reshare[..], &here, &approvals, &at_the_machine].concat();
    let new = key(&long, "unlocknew");
    let new_domain_key = key(&long, "newdomain");
    let turn = |key| [("Key file", key), ("Passphrase for", PASSPHRASE)];
    let mut answers = Vec::new();
    answers.extend(turn(one.as_str()));
    answers.extend(heard);
    answers.extend([YES, ("PIN:", ""), ("Press Enter", "")]);
    answers.extend(turn(&two));
    answers.extend(heard);
    answers.extend([YES, ("Press Enter", "")]);
    answers.extend(turn(&new));
    answers.extend([YES, ("PIN:", ""), ("Press Enter", "")]);
    answers.extend(turn(&new_domain_key));
    answers.extend([YES, ("PIN:", "")]);
    long.shows(&here, &answers);

    // The admin set, with nothing else running.
    long.dta.proxy = None;
    long.dta.authority = None;
    long.dta.hsm.stop();
    let officer = ["ceremony", "admin"];
    long.shows(&[&officer[..], &["status"], &machine].concat(), &[]);
    let renew = [&officer[..], &["renew", "--out", "admin-2"], &machine].concat();
    let mut answers = vec![YES];
    answers.extend(turn(&admin));
    answers.extend([YES, ("PIN:", "")]);
    long.shows(&renew, &answers);
}
