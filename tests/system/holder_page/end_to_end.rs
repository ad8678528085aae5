//! Three holders who use only the page take a D-TA over from its first holder, and take part in everything that
//! follows.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::browser::BrowserPageDriver;
use super::mistakes::assert_marks;
use super::{
    KEY_FILE, YOUR_PASSPHRASE, ask_to_unlock, file, make_key, read_plan, request, with_approvers,
    with_file,
};
use crate::common::Dta;
use crate::common::customer::TestCustomer;
use crate::common::page_driver::{AnswerTask, PageDriver, ScreenContent, agree, picked, typed};
use crate::common::shell_commands::assert_contains;
use crate::reshares::reshare_two_hsms::started_hsm;

#[test]
fn three_holders_need_only_the_page_in_chromium() {
    run_scenario("chromium");
}

#[test]
#[ignore = "needs Firefox"]
fn three_holders_need_only_the_page_in_firefox() {
    run_scenario("firefox");
}

#[test]
#[ignore = "needs WebKitGTK"]
fn three_holders_need_only_the_page_in_webkit() {
    run_scenario("webkit");
}

fn run_scenario(engine: &str) {
    let mut dta = Dta::initialise("east", 1, 1);
    dta.start();
    dta.unlock(&[1]);

    let mut browser = BrowserPageDriver::start(engine, &[("EXAMINE", ".")]);
    let holders =
        ["Anna", "Ben", "Chloé Roux"].map(|name| PageHolder::new(&mut browser, &dta, name));
    let mut scenario = PageScenario {
        dta,
        browser,
        holders,
    };

    scenario.refuse_a_false_key();
    scenario.reshare();
    scenario.drill();
    scenario.restart_and_unlock();
    scenario.add_and_remove_an_hsm();
    scenario.split();
    scenario.dta.audit_verify().ok();
}

/// What one holder keeps on her own medium.
struct PageHolder {
    folder: PathBuf,
    key: PathBuf,
    public: PathBuf,
    passphrase: String,
    share: Option<PathBuf>,
    checkpoint_file: Option<PathBuf>,
    /// The fingerprints on her card, by the labels of the fields in which others type them.
    fingerprints: [(String, String); 2],
}

impl PageHolder {
    fn new(page: &mut BrowserPageDriver, dta: &Dta, name: &str) -> Self {
        let folder = dta.path(name);
        let passphrase = format!("{name} zählt seven geese on the bridge");
        let (key, public) = make_key(page, name, &passphrase, &folder);
        assert_eq!(key, folder.join(format!("{name}.holder")));

        page.begin("Check my share");
        let entries = [
            (KEY_FILE, picked(&key)),
            (YOUR_PASSPHRASE, typed(&passphrase)),
        ];
        let shown = page.submit(&entries).unwrap().text;
        let words = ["as a holder", "as an approver"].map(|role| {
            let (_, rest) = shown.split_once(role).unwrap();
            let words = Vec::from_iter(rest.split_whitespace().take(6));
            (format!("The fingerprint of {name} {role}"), words.join(" "))
        });

        // The built page has no cheap words.
        let inspect = format!(
            "env -u DTA_TEST_CHEAP_KEYS dta holder inspect '{}'",
            public.display()
        );
        let at_a_terminal = dta.sh(&inspect).ok();
        for (_, words) in &words {
            assert_contains(&at_a_terminal, words);
        }

        Self {
            folder,
            fingerprints: words,
            key,
            public,
            passphrase,
            share: None,
            checkpoint_file: None,
        }
    }
}

struct PageScenario {
    dta: Dta,
    browser: BrowserPageDriver,
    holders: [PageHolder; 3],
}

const ANNA: usize = 0;
const BEN: usize = 1;
const CHLOE: usize = 2;

impl PageScenario {
    /// The operator puts a key of his own under Chloé's name. The founder calls her.
    fn refuse_a_false_key(&mut self) {
        self.dta
            .sh("dta holder new 'Chloé Roux' --passphrase-file passphrase")
            .ok();
        let plan = self.write_reshare_plan(&self.dta.path("Chloé Roux.holder.pub"));
        let plan = file(&self.dta, "false.toml", plan);
        with_file(
            &self.dta,
            &["ceremony", "reshare", "--open", "--minutes=60"],
            &plan,
        );

        assert_marks(
            self.initial_holder_task(&plan).read(&mut self.browser),
            "The fingerprint of Chloé Roux as a holder",
            "This fingerprint does not match the key that the plan lists for Chloé Roux",
        );
        self.dta.operator("ceremony reshare --abort").ok();
    }

    fn initial_holder_task(&self, plan: &Path) -> AnswerTask {
        let dta = &self.dta;
        let request = request(dta, &["ceremony", "reshare", "--request", "--out"]);
        AnswerTask {
            plan: Some(plan.into()),
            confirmed_fingerprints: BTreeMap::from_iter(
                self.holders
                    .iter()
                    .flat_map(|holder| holder.fingerprints.clone()),
            ),
            ..AnswerTask::new("reshare", request, dta.holder_key(1), Some(dta.share(1)))
        }
    }

    /// Anna and Ben approve the plan. The founder types everybody's words, and all three take their shares.
    fn reshare(&mut self) {
        let plan = self.write_reshare_plan(&self.holders[CHLOE].public);
        let plan = file(&self.dta, "reshare.toml", with_approvers(&plan));
        let fingerprint = self.holders[CHLOE].fingerprints[0].1.clone();
        let expected = ["east: 2 of 3 holders unlock", &fingerprint];
        let [first, second] = [ANNA, BEN].map(|who| self.approve(who, &plan, &expected));
        let open = [
            "ceremony",
            "reshare",
            "--open",
            "--minutes=60",
            &first,
            &second,
        ];
        with_file(&self.dta, &open, &plan);

        let founder = self.initial_holder_task(&plan);
        let answered = founder.answer(&mut self.browser).unwrap();
        with_file(
            &self.dta,
            &["ceremony", "reshare", "--submit"],
            &answered.answer,
        );

        for who in [ANNA, BEN, CHLOE] {
            let shown = self.read(who, "reshare", &founder.request, Some(&plan));
            assert_contains(
                &shown.text,
                "joining: Anna, Ben, Chloé Roux; leaving: east-holder-1",
            );
            assert_contains(&shown.text, "The plan's fingerprint.");
            self.agree(who, &["ceremony", "reshare", "--submit"]);
        }

        let commit = ["ceremony", "reshare", "--commit", "--out"];
        assert_contains(
            with_file(&self.dta, &commit, &self.dta.path("reshare")),
            "2 of 3 holders unlock it",
        );
    }

    fn write_reshare_plan(&self, of_chloe: &Path) -> String {
        let hash = self.dta.operator("ceremony reshare --hash").ok();
        let mut line = ["ceremony", "plan", "--authority=east", "--m=2"]
            .map(String::from)
            .to_vec();
        line.push(format!("--succeeds={}", hash.trim()));
        line.push(format!(
            "--hsm-config={}",
            self.dta.hsm.config_path().display()
        ));
        for public in [
            self.holders[ANNA].public.as_path(),
            &self.holders[BEN].public,
            of_chloe,
        ] {
            line.push(format!("--holder-pub={}", public.display()));
        }
        self.dta.dta(&line).ok()
    }

    /// Returns the flag that passes the approval.
    fn approve(&mut self, who: usize, plan: &Path, expected: &[&str]) -> String {
        let holder = &self.holders[who];
        let shown = read_plan(&mut self.browser, plan, &holder.key, &holder.passphrase);
        let shown = shown.unwrap().text;
        for text in expected {
            assert_contains(&shown, text);
        }

        self.browser.submit(&[]).unwrap();
        let approval = self.browser.save("your approval", &holder.folder);
        format!("--approval={}", approval.display())
    }

    fn drill(&mut self) {
        let backup = self.dta.path("east.backup");
        with_file(&self.dta, &["backup", "--out"], &backup);
        with_file(
            &self.dta,
            &["ceremony", "drill", "--minutes=60", "--backup"],
            &backup,
        );
        let request = request(&self.dta, &["ceremony", "drill", "--request"]);

        let printed = [ANNA, CHLOE].map(|who| {
            let shown = self.read(who, "drill", &request, None);
            assert_contains(&shown.text, "There is no record that this key has used");
            self.agree(who, &["ceremony", "drill", "--submit"])
        });
        assert_contains(&printed[1], "The drill succeeded");
    }

    fn restart_and_unlock(&mut self) {
        self.dta.authority.as_mut().unwrap().terminate();
        self.dta.start_authority();
        assert_eq!(self.dta.status()["state"], "sealed");
        let request = ask_to_unlock(&self.dta);

        let shown = self.read(ANNA, "unlock", &request, None);
        assert_contains(&shown.text, "Answer before");
        assert_contains(&shown.text, "Nothing has changed since your last answer.");
        self.browser.ask::<()>(json!(["picture", "holder-page"]));
        self.agree(ANNA, &["session", "submit"]);

        // Ben has only his key, his passphrase and his share. He has nothing to compare.
        assert_eq!(self.holders[BEN].checkpoint_file, None);
        let shown = self.read(BEN, "unlock", &request, None);
        assert_contains(&shown.text, "this tool cannot tell whether");
        assert!(!shown.text.contains("manifest's fingerprint"), "{shown:?}");
        self.agree(BEN, &["session", "submit"]);

        assert_eq!(self.dta.status()["state"], "unlocked");
        self.dta.wait_for_the_proxy();
    }

    fn add_and_remove_an_hsm(&mut self) {
        let second = started_hsm();
        let socket = format!("--hsm-socket={}", second.socket().display());

        let plan = self.dta.hsm_plan(&format!("--add {socket:?}"));
        self.change_hsms("add", Path::new(&plan), &socket, [BEN, CHLOE]);
        let hsms = self.dta.hsms();
        assert_eq!(hsms.len(), 2);

        let plan = self.dta.hsm_plan(&format!(
            "--remove {:?}",
            hsms[1]["serial"].as_str().unwrap()
        ));
        self.change_hsms("remove", Path::new(&plan), &socket, [ANNA, BEN]);
        assert_eq!(self.dta.hsms().len(), 1);
    }

    fn change_hsms(&mut self, verb: &str, plan: &Path, socket: &str, signers: [usize; 2]) {
        // The approvers of the reshare are in force, although this plan does not list them.
        self.dta
            .sh(&format!("sed -i '/^.approval/,$d' {plan:?}"))
            .ok();
        let unlisted = ["This plan does not list your key"];
        let [first, second] = [ANNA, BEN].map(|who| self.approve(who, plan, &unlisted));
        with_file(
            &self.dta,
            &[
                "hsm",
                verb,
                "--open",
                "--minutes=60",
                socket,
                &first,
                &second,
            ],
            plan,
        );
        let request = request(&self.dta, &["hsm", verb, "--request", "--out"]);

        for who in signers {
            let shown = self.read(who, &format!("hsm-{verb}"), &request, Some(plan));
            assert_contains(
                &shown.text,
                "You sign the new manifest; your share is not sent.",
            );
            self.agree(who, &["hsm", verb, "--submit"]);
        }
        with_file(
            &self.dta,
            &["hsm", verb, "--commit", "--out"],
            &self.dta.path(verb),
        );
    }

    fn split(&mut self) {
        let mut north = Dta::initialise("north", 1, 1);
        north.start();
        north.unlock(&[1]);

        let members = [&self.dta, &north];
        let customer = TestCustomer::register(&members, "acme");
        let words = customer.propose_split("--threshold=2 --new");
        customer.join(&north, &members, &words, &[1]).ok();
        customer.join(&self.dta, &members, &words, &[]).ok();
        let request = request(
            &self.dta,
            &["customer", "join", "acme", "--request", "--out"],
        );

        for who in [CHLOE, ANNA] {
            assert_contains(self.read(who, "split", &request, None).text, &words);
            self.agree(who, &["customer", "join", "acme", "--submit"]);
        }
        assert_contains(customer.try_split("").ok(), "written");
    }

    /// Steps 1 to 3.
    fn read(
        &mut self,
        who: usize,
        purpose: &str,
        request: &Path,
        plan: Option<&Path>,
    ) -> ScreenContent {
        let holder = &self.holders[who];
        let task = AnswerTask {
            plan: plan.map(PathBuf::from),
            passphrase: holder.passphrase.clone(),
            checkpoint_file: holder.checkpoint_file.clone(),
            ..AnswerTask::new(
                purpose,
                request.into(),
                holder.key.clone(),
                holder.share.clone(),
            )
        };
        task.read(&mut self.browser).unwrap()
    }

    /// Steps 4 and 5. The operator then submits the answer with this command.
    fn agree(&mut self, who: usize, submit: &[&str]) -> String {
        let holder = &mut self.holders[who];
        let mut answered = agree(&mut self.browser, &holder.folder).unwrap();
        holder.checkpoint_file = answered.checkpoint_file;
        holder.share = answered.new_shares.pop().or(holder.share.take());

        with_file(&self.dta, submit, &answered.answer)
    }
}
