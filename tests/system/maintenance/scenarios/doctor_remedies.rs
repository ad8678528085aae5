//! An operator who does what the doctor asks for, and no more. Nothing else takes a file off the machine.

use super::*;

/// How many findings an operator is willing to follow in a row.
const MAX_FINDINGS: usize = 14;

impl LossScenario {
    pub(super) fn follow_the_doctor(&mut self) {
        for _ in 0..MAX_FINDINGS {
            let Some(finding) = self.complaint() else {
                return;
            };
            let [topic, what, remedy] =
                ["topic", "what", "remedy"].map(|key| finding[key].as_str().unwrap_or_default());
            println!("  {topic}: {what}");
            self.follow(topic, what, remedy);
        }
        panic!("the doctor is never content: {:?}", self.complaint());
    }

    /// The first finding that keeps the doctor from being content. One about the HSM explains the others, and comes first.
    fn complaint(&self) -> Option<Value> {
        let report: Value =
            serde_json::from_str(&self.east.sh("dta doctor --root . --json").stdout).unwrap();
        let is_open = |one: &&Value| {
            let is_about_keeping = ["backup", "copy", "hsm", "kept"]
                .iter()
                .any(|topic| one["topic"] == *topic);
            one["level"] == "fail" || is_about_keeping && one["level"] != "ok"
        };

        let open = report["findings"]
            .as_array()
            .unwrap()
            .iter()
            .filter(is_open);
        open.min_by_key(|one| one["topic"] != "hsm").cloned()
    }

    fn follow(&mut self, topic: &str, what: &str, remedy: &str) {
        let asks = |part: &str| remedy.contains(part);

        if asks("--kept") {
            self.keep_files_named_in(what);
            self.run(quoted(remedy, "dta backup copied"));
        } else if asks("`dta ceremony drill --domain") {
            self.drill_domain_set();
        } else if asks("`dta ceremony drill") {
            self.drill_unlock_set();
        } else if asks("to `other_hsm_sockets`") {
            self.attach_spare();
        } else if what.starts_with("the spare HSM")
            && asks("If the HSM has lost its keys, remove it")
        {
            self.remove_spare();
        } else if asks("Reshare now")
            || asks("`dta reshare --add")
            || asks("if that HSM is lost, run `dta reshare`")
        {
            self.reshare(2);
        } else if asks("`dta hsm reclaim`") {
            // The holders have answered the other machine (docs/reference/operations/troubleshooting.md).
            self.run("dta hsm reclaim --root . --yes; rm ../*.holder.seen*");
        } else if asks("make room on the token") {
            self.run("rm ../full");
            // A change saves the wait for the authority's next try.
            self.add_customer();
        } else if topic == "copy" && (asks("--copy-to") || asks("`dta backup ")) {
            self.copy_folder();
        } else if remedy.starts_with("dta backup east") {
            self.run(remedy);
        } else {
            panic!("nobody knows how to follow this: {remedy}");
        }
    }

    /// Copies each of the machine's paths in this text to the same place below `../safe`.
    fn keep_files_named_in(&self, text: &str) {
        let root = self.east.root.canonicalize().unwrap();
        for word in text.split([' ', ',', ';']) {
            if let Ok(path) = Path::new(word).strip_prefix(&root) {
                self.copy_at_rest(path.to_str().unwrap(), "../safe");
            }
        }
    }

    /// Copies these paths of the running machine as they all were at one moment.
    pub(super) fn copy_at_rest(&self, paths: &str, to: &str) {
        let script = format!(
            "mkdir -p {to}; for path in {paths}; do rm -rf {to}/$path; cp -a --parents $path {to}; done
             for path in {paths}; do diff -r $path {to}/$path; done"
        );
        wait_for("a copy", || self.east.sh(&script).code == 0);
    }

    /// A real operator has the certificate from a CA, and not from the machine. It guards no master secret.
    pub(super) fn keep_certificate(&self) {
        self.run("cp -p etc/dta/east/tls.key etc/dta/east/tls.pem etc/dta/east/ca.pem ..");
    }

    fn copy_folder(&self) {
        let copied = self.east.try_copy();
        if copied.code == 0 {
            return self.east.end_copy();
        }
        assert_output_contains(copied.failed(4), "try: mount");
        self.run("mv -T ../unmounted ../away");
    }

    /// A holder who finds several shares under their name has bad luck, and takes the oldest.
    fn take_share(&self, name: &str) {
        self.run(&format!(
            "rm -f {}; cp $(ls -tr dealt-{}/*-{name}-*.share | head -n 1) ../sticks",
            stick(name),
            self.epoch
        ));
    }

    fn drill_unlock_set(&self) {
        // A restored D-TA may ask again, when the ceremony's directory is long gone.
        if self
            .east
            .root
            .join(format!("dealt-{}", self.epoch))
            .exists()
        {
            self.holders.iter().for_each(|name| self.take_share(name));
        }

        self.run("rm -f drilled; dta backup --out drilled; dta ceremony drill --backup drilled");
        for name in self.quorum() {
            self.run(&format!("dta ceremony drill {}", brought_by(name)));
        }
    }

    fn drill_domain_set(&self) {
        self.run(&format!(
            "cp dealt-1/*-domain-*.share ../sticks; rm -f drilled report; dta backup --out drilled
             dta ceremony drill --domain --backup drilled --out report {}
             dta ceremony drill --record report",
            brought_by(DOMAIN_HOLDER)
        ));
    }
}

/// The part of a message that stands in backticks, and begins with these words.
#[track_caller]
pub(super) fn quoted<'a>(message: &'a str, beginning: &str) -> &'a str {
    let found = message.split('`').find(|part| part.starts_with(beginning));
    found.unwrap_or_else(|| panic!("no `{beginning}` in: {message}"))
}
