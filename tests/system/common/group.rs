//! A customer and its operators carry out a split.

use serde_json::Value;

use super::arguments::{IntoArguments, to_line};
use super::customer::TestCustomer;
use super::process::CommandOutput;
use super::{Dta, write_private};

impl TestCustomer {
    /// Registers this customer at a new D-TA. Returns the path of the section that its operator sends.
    pub fn section(&self, dta: &Dta) -> String {
        self.section_as(dta, &dta.name)
    }

    /// The same, in files of another name.
    pub fn section_as(&self, dta: &Dta, stem: &str) -> String {
        let ca = format!("{stem}-ca.pem");
        let public = self.arg("customer.pub");
        write_private(&self.path(&ca), &dta.ca_pem);
        let added = dta.operator(&format!(
            "customer add {:?} --key {public:?} --ca-file {ca:?}",
            self.name
        ));
        let section = format!("{stem}.toml");
        write_private(&self.path(&section), &added.ok());
        self.arg(&section)
    }

    /// `dta request split`, as far as it gets without waiting.
    pub fn try_split(&self, flags: impl IntoArguments) -> CommandOutput {
        self.request(&format!("split --no-wait --json {}", to_line(flags)))
    }

    /// Sends the split proposal. Returns its fingerprint.
    #[track_caller]
    pub fn propose_split(&self, flags: impl IntoArguments) -> String {
        let output = self.try_split(flags);
        assert_eq!(output.code, 6, "{output:?}");
        let printed: Value =
            serde_json::from_str(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        printed["words"].as_str().expect("words").to_owned()
    }

    /// The journal of the last split.
    pub fn journal(&self) -> Value {
        serde_json::from_slice(&std::fs::read(self.path("customer.toml.split")).unwrap()).unwrap()
    }

    /// The `--party` flags for the last order, with the key files that the operators of `members` would exchange.
    pub fn party_flags(&self, members: &[&Dta]) -> Vec<String> {
        let journal = self.journal();
        let mut parties = std::collections::BTreeMap::<u64, Vec<String>>::new();
        for member in journal["order"]["members"].as_array().unwrap() {
            let dta = members
                .iter()
                .find(|dta| member["authority"] == dta.authority_id())
                .unwrap();
            let file = dta.arg(&format!("{}.vkey", dta.name));
            std::fs::copy(dta.path("out/authority.vkey"), &file).unwrap();
            parties
                .entry(member["number"].as_u64().unwrap())
                .or_default()
                .push(file);
        }
        parties
            .values()
            .map(|files| format!("--party={}", files.join(",")))
            .collect()
    }

    /// The operator of `dta` joins, and these of its holders sign if it deals.
    pub fn join(&self, dta: &Dta, members: &[&Dta], words: &str, holders: &[u8]) -> CommandOutput {
        let mut flags = self.party_flags(members);
        flags.push(format!("--words={words}"));
        for number in holders {
            flags.push(format!(
                "--holder-key={}",
                dta.holder_key(*number).display()
            ));
            flags.push(format!("--passphrase-file={}", dta.arg("passphrase")));
        }
        let flags: Vec<_> = flags.iter().map(String::as_str).collect();
        dta.operator(&[&["customer", "join", &self.name], &flags[..]].concat())
    }

    /// Every operator joins, with as many holders as any D-TA of the tests needs.
    #[track_caller]
    pub fn all_join(&self, members: &[&Dta], words: &str) {
        for dta in members {
            self.join(
                dta,
                members,
                words,
                &[1, 2][..usize::from(dta.holder_count().min(2))],
            )
            .ok();
        }
    }

    /// A whole split, up to the new `customer.toml`.
    #[track_caller]
    pub fn split(&self, members: &[&Dta], flags: impl IntoArguments) {
        self.all_join(members, &self.propose_split(flags));
        self.try_split("").ok();
    }

    /// Every member makes a backup, and wipes its old keys.
    #[track_caller]
    pub fn finish_split(&self, members: &[&Dta]) {
        for dta in members {
            let _ = std::fs::remove_file(dta.path("split.backup"));
            dta.operator(&format!("backup --out {:?}", dta.arg("split.backup")))
                .ok();
        }
        self.try_split("--finish --yes").ok();
    }
}
