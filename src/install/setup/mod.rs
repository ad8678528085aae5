//! `dta setup`: writes the files that a D-TA's units expect. After an interruption, the same command finishes the work.

mod join;
mod login;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use ceremony::cli::installed::{installed, logins};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::doctor::{DoctorArgs, doctor};
use super::failed;
use super::questions::{Answers, SetupArgs};

/// The first D-TA's authority serves its metrics here, its proxy on the next port, and so on.
const FIRST_MONITOR_PORT: u16 = 9_464;

pub(crate) fn setup(args: SetupArgs) -> Result {
    let site = Site::of(&args)?;
    // The services must be able to reach their files, regardless of root's umask.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    match (&args.join, args.issuer.as_ref().zip(args.customer.as_ref())) {
        (Some(first), _) => join::join(&site, &args, first)?,
        (None, Some((issuer, customer))) => login::set_up(&site, &args, issuer, customer)?,
        (None, None) => set_up_dta(&site, &args)?,
    }
    if site.is_system && Path::new("/run/systemd/system").exists() {
        Command::new("systemctl")
            .arg("daemon-reload")
            .status()
            .map_err(failed)?;
    }
    doctor(&DoctorArgs {
        name: Some(args.name),
        config_dir: None,
        root: args.root,
        json: args.json,
    })
}

fn set_up_dta(site: &Site, args: &SetupArgs) -> Result {
    let answers = args.answers()?;
    let texts = site.texts(&answers);
    let pin_file = site.etc("pin");
    let pin = answers.pin.as_ref().map(|pin| (&pin_file, pin.as_slice()));
    let wanted = texts
        .iter()
        .map(|(path, text)| (path, text.as_bytes()))
        .chain(pin);
    site.refuse_others(wanted)?;
    for path in [
        site.anchor.clone(),
        site.place("var/lib/dta"),
        site.place("var/backups/dta"),
    ] {
        site.private_directory(&path, "dta-authority")?;
    }
    site.socket_directory()?;
    write_missing(&texts, args)?;
    match &answers.pin {
        Some(pin) => site.secret("pin", pin, "root")?,
        None => site.software_token()?,
    }
    if answers.certificate.is_none() && !site.etc("tls.pem").exists() {
        site.certificate(&answers.public_authority.host(), "dta-proxy")?;
    }
    Ok(())
}

fn write_missing(texts: &[(PathBuf, String)], args: &SetupArgs) -> Result {
    for (path, text) in texts.iter().filter(|(path, _)| !path.exists()) {
        fs::create_dir_all(path.with_file_name("")).map_err(at(path))?;
        files::create(path, text.as_bytes(), Privacy::Public)?;
        if !args.json {
            println!("wrote {}", path.display());
        }
    }
    Ok(())
}

/// Where one D-TA lives.
struct Site {
    name: String,
    root: PathBuf,
    anchor: PathBuf,
    /// Whether each process runs as its own user.
    is_system: bool,
}

impl Site {
    fn of(args: &SetupArgs) -> Result<Self> {
        let is_system = args.root == Path::new("/");
        if is_system && !rustix::process::geteuid().is_root() {
            return Err(failed(
                "only root can write /etc/dta and give files to the services' users",
            )
            .remedy_is("run it with sudo, or try it in a directory of your own with --root DIR"));
        }
        let anchor = args
            .anchor_dir
            .clone()
            .unwrap_or_else(|| args.root.join("var/lib/dta-anchor").join(&args.name));
        let site = Self {
            name: args.name.clone(),
            root: args.root.clone(),
            anchor,
            is_system,
        };
        let users: &[&str] = if args.issuer.is_some() || args.join.is_some() {
            &["dta-verifier", "dta-portal"]
        } else {
            &["dta-hsm", "dta-authority", "dta-proxy"]
        };
        for user in users {
            site.account(user)?;
        }
        Ok(site)
    }

    /// Refuses a file that exists with other content.
    fn refuse_others<'a>(
        &self,
        mut wanted: impl Iterator<Item = (&'a PathBuf, &'a [u8])>,
    ) -> Result {
        if let Some((path, _)) = wanted.find(|(path, content)| {
            fs::read(path).is_ok_and(|found| Zeroizing::new(found).ct_ne(content).into())
        }) {
            let what = format!(
                "{} already exists with different content; nothing was changed",
                path.display()
            );
            let remedy = format!(
                "edit it and run `dta doctor {}`, or remove it so that setup writes it again",
                self.name
            );
            return Err(Error::new(Exit::Conflict, what).remedy_is(remedy));
        }
        Ok(())
    }

    fn place(&self, parent: &str) -> PathBuf {
        self.root.join(parent).join(&self.name)
    }

    fn etc(&self, file: &str) -> PathBuf {
        self.place("etc/dta").join(file)
    }

    /// Every non-secret file, with its text.
    fn texts(&self, answers: &Answers) -> Vec<(PathBuf, String)> {
        let path = |path: &Path| toml::Value::from(path.display().to_string());
        let socket = |name: &str| path(&self.place("run/dta").join(name));
        let users = |name: &str| toml::Value::from(Vec::from_iter(self.is_system.then_some(name)));
        let port = self.monitor_port();
        let [monitor, proxy_monitor] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
        let public = || ("public_authority", answers.public_authority.as_str().into());
        let (chain, key) = answers
            .certificate
            .clone()
            .unwrap_or_else(|| (self.etc("tls.pem"), self.etc("tls.key")));
        let anchor = self.anchor.display();
        let mut texts = vec![
            self.configuration(
                "hsm",
                &[
                    ("module", path(&answers.module)),
                    ("token_label", answers.token_label.as_str().into()),
                    ("pin_file", "$CREDENTIALS_DIRECTORY/pin".into()),
                    ("socket", socket("hsm.sock")),
                    ("allow_users", users("dta-authority")),
                ],
            ),
            self.configuration(
                "authority",
                &[
                    ("state_dir", path(&self.place("var/lib/dta"))),
                    ("anchor_dir", path(&self.anchor)),
                    ("hsm_socket", socket("hsm.sock")),
                    ("operator_socket", socket("operator.sock")),
                    ("proxy_socket", socket("authority.sock")),
                    ("proxy_users", users("dta-proxy")),
                    public(),
                    ("monitor_listen", monitor.as_str().into()),
                ],
            ),
            self.configuration(
                "proxy",
                &[
                    ("listen", answers.listen.to_string().into()),
                    public(),
                    ("tls_cert", path(&chain)),
                    ("tls_key", path(&key)),
                    ("authority_socket", socket("authority.sock")),
                    ("monitor_listen", proxy_monitor.into()),
                ],
            ),
            self.drop_in(
                "proxy",
                "socket",
                format!("[Socket]\nListenStream=\nListenStream={}\n", answers.listen),
            ),
            self.drop_in(
                "authority",
                "socket",
                format!("[Socket]\nListenStream=\nListenStream={monitor}\n"),
            ),
            self.drop_in(
                "authority",
                "service",
                format!("[Service]\nReadWritePaths=\"{anchor}\"\n"),
            ),
        ];
        if answers.pin.is_none() {
            let (tokens, conf) = (self.place("var/lib/dta-hsm"), self.etc("softhsm2.conf"));
            texts.push((
                self.etc("hsm.env"),
                format!("SOFTHSM2_CONF=\"{}\"\n", conf.display()),
            ));
            texts.push((
                conf,
                format!(
                    "directories.tokendir = {}\nlog.level = ERROR\n",
                    tokens.display()
                ),
            ));
        }
        texts
    }

    fn configuration(&self, role: &str, keys: &[(&str, toml::Value)]) -> (PathBuf, String) {
        let lines: String = keys
            .iter()
            .map(|(key, value)| format!("{key} = {value}\n"))
            .collect();
        (
            self.etc(&format!("{role}.toml")),
            format!("# /usr/share/doc/dta/samples/{role}.toml explains every key.\n{lines}"),
        )
    }

    fn drop_in(&self, role: &str, kind: &str, text: String) -> (PathBuf, String) {
        (
            self.root.join(format!(
                "etc/systemd/system/dta-{role}@{}.{kind}.d/10-setup.conf",
                self.name
            )),
            text,
        )
    }

    /// The first pair of ports that no other D-TA on this machine uses.
    fn monitor_port(&self) -> u16 {
        let others = installed(&self.root)
            .into_iter()
            .chain(logins(&self.root))
            .filter(|(name, _)| *name != self.name);
        let taken: String = others
            .flat_map(|(_, directory)| {
                ["authority.toml", "verifier.toml"].map(|file| directory.join(file))
            })
            .flat_map(fs::read_to_string)
            .collect();
        (FIRST_MONITOR_PORT..u16::MAX)
            .step_by(2)
            .find(|port| !taken.contains(&format!(":{port}\"")))
            .unwrap_or(FIRST_MONITOR_PORT)
    }

    /// The user and group id, or `None` if the caller owns everything.
    fn account(&self, user: &str) -> Result<Option<(u32, u32)>> {
        let found = || {
            let user = base::User::try_from(user.to_owned()).ok()?;
            Some((user.uid, user.account()?.1))
        };
        let missing = || {
            failed(format!("there is no user {user}"))
                .remedy_is("install the package, which `make package` builds")
        };
        self.is_system
            .then(|| found().ok_or_else(missing))
            .transpose()
    }

    fn give(&self, path: &Path, user: &str) -> Result {
        let (uid, gid) = self.account(user)?.unzip();
        lchown(path, uid, gid).map_err(at(path))
    }

    /// Never takes over a directory that holds another user's files.
    fn private_directory(&self, path: &Path, user: &str) -> Result {
        fs::create_dir_all(path).map_err(at(path))?;
        if fs::read_dir(path).map_err(at(path))?.next().is_none() {
            fs::set_permissions(path, Permissions::from_mode(0o700)).map_err(at(path))?;
            return self.give(path, user);
        }
        let owner = fs::metadata(path).map_err(at(path))?.uid();
        if self.account(user)?.is_none_or(|(uid, _)| uid == owner) {
            return Ok(());
        }
        let what = format!(
            "{} is not empty and does not belong to {user}",
            path.display()
        );
        Err(Error::new(Exit::Conflict, what).remedy_is("give the D-TA a directory of its own"))
    }

    /// Creates the socket directory the same way as the units do at each start.
    fn socket_directory(&self) -> Result {
        let path = self.place("run/dta");
        fs::create_dir_all(&path).map_err(at(&path))?;
        if self.is_system {
            Command::new("install")
                .args(["-d", "-g", "dta", "-m", "1771"])
                .arg(&path)
                .status()
                .map_err(at(&path))?;
        }
        Ok(())
    }

    /// Writes a secret file, unless it already exists.
    fn secret(&self, file: &str, content: &[u8], user: &str) -> Result {
        let path = self.etc(file);
        if !path.exists() {
            files::create(&path, content, Privacy::Secret)?;
        }
        self.give(&path, user)
    }

    /// The service's user owns the PIN file, so that ceremonies run by root load SoftHSM2 as that user too.
    fn software_token(&self) -> Result {
        self.private_directory(&self.place("var/lib/dta-hsm"), "dta-hsm")?;
        for (file, user) in [("pin", "dta-hsm"), ("so-pin", "root")] {
            let mut random = Zeroizing::new([0; 16]);
            getrandom::fill(random.as_mut()).map_err(|error| failed(error.to_string()))?;
            self.secret(
                file,
                Zeroizing::new(hex::encode(random.as_slice())).as_bytes(),
                user,
            )?;
        }
        let so_pin = hsm::PinSource::File(self.etc("so-pin")).read()?;
        hsm::make_software_token(
            &std::env::current_exe().map_err(failed)?,
            &self.etc("hsm.toml"),
            &so_pin,
        )
        .map_err(Error::from)
    }

    /// Creates a certificate that is valid for two years. The CA's key is discarded, so trusting the CA means trusting
    /// only this certificate.
    ///
    /// Apple's devices demand `serverAuth`, SHA-2, the host as an alternative name, and at most 825 days.
    fn certificate(&self, host: &str, user: &str) -> Result {
        let (ca_key, key) = (
            KeyPair::generate().map_err(failed)?,
            KeyPair::generate().map_err(failed)?,
        );
        let (mut ca, mut leaf) = (
            CertificateParams::default(),
            CertificateParams::new([host.to_owned()]).map_err(failed)?,
        );
        let now = time::OffsetDateTime::now_utc();
        for (params, what) in [(&mut ca, "CA of D-TA"), (&mut leaf, "D-TA")] {
            params
                .distinguished_name
                .push(DnType::CommonName, format!("{what} {}", self.name));
            (params.not_before, params.not_after) =
                (now - time::Duration::DAY, now + time::Duration::days(730));
        }
        (ca.is_ca, ca.key_usages) = (
            IsCa::Ca(BasicConstraints::Constrained(0)),
            vec![KeyUsagePurpose::KeyCertSign],
        );
        leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        leaf.use_authority_key_identifier_extension = true;
        files::replace(
            &self.etc("ca.pem"),
            ca.self_signed(&ca_key).map_err(failed)?.pem().as_bytes(),
            Privacy::Public,
        )?;
        files::replace(
            &self.etc("tls.key"),
            Zeroizing::new(key.serialize_pem()).as_bytes(),
            Privacy::Secret,
        )?;
        self.give(&self.etc("tls.key"), user)?;
        let leaf = leaf
            .signed_by(&key, &Issuer::new(ca, ca_key))
            .map_err(failed)?;
        Ok(files::create(
            &self.etc("tls.pem"),
            leaf.pem().as_bytes(),
            Privacy::Public,
        )?)
    }
}

fn at(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        failed(format!("cannot create {}: {error}", path.display()))
            .remedy_is("fix the cause, then run the same command again")
    }
}
