//! A reshare of a test D-TA: its plan, its new holders, and the commands for it.

use std::path::{Path, PathBuf};

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, key_path, public_path};

use crate::common::Dta;
use crate::common::fingerprints::fingerprint_flags;
use crate::common::process::CommandOutput;

/// A reshare from the holders of `dta` to holder 1 and new holders, `m` of `n`, with everyone present.
pub struct ReshareDriver<'a> {
    pub dta: &'a Dta,
    pub m: u8,
    pub n: u8,
    /// Which old holders bring key and share.
    pub old: Vec<u8>,
    /// Which new holders are absent.
    pub waived: Vec<u8>,
    pub directory: String,
    /// Further arguments for `dta ceremony plan`.
    pub plan_arguments: Vec<String>,
    /// Which holders of a new recovery quorum bring their keys.
    pub domain: Vec<&'static str>,
}

impl<'a> ReshareDriver<'a> {
    pub fn new(dta: &'a Dta, m: u8, n: u8) -> Self {
        let plan = Self::with_existing_holders(dta, m, n);
        let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
        let holders = dta.path("new-holders");
        std::fs::create_dir(&holders).unwrap();
        for number in 2..=n {
            let secrets = HolderSecrets::generate(&plan.name(number).parse().unwrap()).unwrap();
            secrets.write_with_cheap_kdf(&holders, &passphrase).unwrap();
        }
        plan
    }

    /// The same plan again, with the holders already created for it.
    pub fn with_existing_holders(dta: &'a Dta, m: u8, n: u8) -> Self {
        Self {
            dta,
            m,
            n,
            old: vec![1, 2],
            waived: Vec::new(),
            directory: "reshare".to_owned(),
            plan_arguments: Vec::new(),
            domain: Vec::new(),
        }
    }

    /// The same with a new recovery quorum that needs `m` of these holders. Creates their keys.
    pub fn with_domain(mut self, m: u8, names: &[&'static str]) -> Self {
        let passphrase = Passphrase::from_file(&self.dta.path("passphrase")).unwrap();
        let directory = self.dta.path("domain");
        std::fs::create_dir(&directory).unwrap();
        self.plan_arguments = vec!["--domain-m".to_owned(), m.to_string()];
        for name in names {
            let secrets = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
            secrets
                .write_with_cheap_kdf(&directory, &passphrase)
                .unwrap();
            let public = self.dta.arg(&format!("domain/{name}.holder.pub"));
            self.plan_arguments
                .extend(["--domain-pub".to_owned(), public]);
        }
        self.domain = names.to_vec();
        self
    }

    /// The key of a holder of the new recovery quorum.
    pub fn domain_key(&self, name: &str) -> PathBuf {
        key_path(&self.dta.path("domain"), &name.parse().unwrap())
    }

    /// The name of new holder `number`. The first is also an old holder.
    pub fn name(&self, number: u8) -> String {
        match number {
            1 => self.dta.holder(1),
            _ => format!("{}-new-{number}", self.dta.name),
        }
    }

    pub fn key(&self, number: u8) -> PathBuf {
        match number {
            1 => self.dta.holder_key(1),
            _ => key_path(
                &self.dta.path("new-holders"),
                &self.name(number).parse().unwrap(),
            ),
        }
    }

    pub fn public(&self, number: u8) -> PathBuf {
        let name = self.name(number).parse().unwrap();
        match number {
            1 => public_path(&self.dta.path("holders"), &name),
            _ => public_path(&self.dta.path("new-holders"), &name),
        }
    }

    /// The share of new holder `number`.
    pub fn share(&self, number: u8) -> PathBuf {
        let wanted = format!("-{number}-1.share");
        let mut files = std::fs::read_dir(self.dta.path(&self.directory)).unwrap();
        files
            .find_map(|file| {
                let path = file.unwrap().path();
                let name = path.file_name().unwrap().to_string_lossy();
                (name.ends_with(&wanted) && !name.contains("-domain-")).then_some(path.clone())
            })
            .unwrap_or_else(|| panic!("no new share ...{wanted}"))
    }

    /// Writes the plan for the current manifest.
    pub fn write_plan(&self) {
        let hash = self.dta.operator("ceremony reshare --hash").ok();
        let m = self.m.to_string();
        let hsm_config = self.dta.hsm.config_path().display().to_string();
        let mut arguments = vec!["ceremony", "plan", "--authority", &self.dta.name, "--m", &m];
        arguments.extend(["--hsm-config", &hsm_config]);
        let public: Vec<_> = (1..=self.n)
            .map(|number| self.public(number).display().to_string())
            .collect();
        for path in &public {
            arguments.extend(["--holder-pub", path]);
        }
        arguments.extend(self.plan_arguments.iter().map(String::as_str));
        let text = self.dta.dta(&arguments).ok();
        let succeeds = format!("plan = 1\nsucceeds = \"{}\"\n", hash.trim());
        let text = text.replacen("plan = 1\n", &succeeds, 1);
        std::fs::write(self.dta.path("reshare.toml"), text).unwrap();
    }

    pub fn arguments(&self) -> Vec<String> {
        let mut arguments: Vec<String> = ["ceremony", "reshare"].map(String::from).into();
        arguments.extend([
            self.dta.arg("reshare.toml"),
            "--out".to_owned(),
            self.dta.arg(&self.directory),
        ]);
        arguments.extend(["--socket".to_owned(), self.dta.arg("operator.sock")]);
        arguments.extend(fingerprint_flags(&self.dta.path("reshare.toml")));
        let mut keys: Vec<PathBuf> = self
            .old
            .iter()
            .map(|number| self.dta.holder_key(*number))
            .collect();
        for number in &self.old {
            arguments.extend([
                "--share".to_owned(),
                self.dta.share(*number).display().to_string(),
            ]);
        }
        for number in 1..=self.n {
            if self.waived.contains(&number) {
                arguments.extend(["--waive".to_owned(), self.name(number)]);
            } else if !keys.contains(&self.key(number)) {
                keys.push(self.key(number));
            }
        }
        keys.extend(self.domain.iter().map(|name| self.domain_key(name)));
        for key in keys {
            arguments.extend(["--holder-key".to_owned(), key.display().to_string()]);
            arguments.extend(["--passphrase-file".to_owned(), self.dta.arg("passphrase")]);
        }
        arguments
    }

    pub fn run(&self) -> CommandOutput {
        self.write_plan();
        self.dta.dta(&self.arguments())
    }

    pub fn enter_new_share(&self, number: u8) -> CommandOutput {
        self.enter(&self.share(number), number)
    }

    /// `dta unlock` of new holder `number` with this share file.
    pub fn enter(&self, share: &Path, number: u8) -> CommandOutput {
        let holder_key = self.key(number);
        let passphrase_file = self.dta.arg("passphrase");
        self.dta.operator(&format!(
            "unlock --yes --share {share:?} --holder-key {holder_key:?} \
             --passphrase-file {passphrase_file:?}"
        ))
    }

    #[track_caller]
    pub fn unlock(&self, numbers: &[u8]) {
        for number in numbers {
            self.enter_new_share(*number).ok();
        }
        assert_eq!(
            self.dta.status()["state"],
            "unlocked",
            "{}",
            self.dta.authority_log()
        );
        self.dta.wait_for_the_proxy();
    }
}
