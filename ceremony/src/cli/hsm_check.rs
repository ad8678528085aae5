//! `dta hsm check`, and the same capability check for the commands that write a plan.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{self, Path, PathBuf};

use base::error::{failed, usage};
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result, UnixUser};
use cli_support::InstanceArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use hsm::capability_check::{CapabilityFinding, CapabilityVerdict, HsmCapabilityReport};
use hsm::{
    ADMIN_NOTE_PREFIX, Config, HsmChildProcess, HsmError, HsmPin, HsmPinSource, HsmTokenInfo,
    LastPinAttemptPolicy,
};
use operator_protocol::plan::PlannedHsmToken;
use quorum::SoPin;
use serde_json::json;

use super::spawn_hsm::{last_attempt_policy, spawn_for_check, spawn_officer};
use crate::cli::state_path_args::find_hsm_config;

/// The user of the package's HSM process.
pub const SERVICE_USER: &str = "dta-hsm";
/// The usual reason why an HSM works for root and not for that user.
pub const MISSING_GROUP_REMEDY: &str = "if the HSM works for root, the service's user is not in the Unix group of the vendor's library or device; add it \
    with `usermod -aG GROUP dta-hsm`";
/// The topic of a finding about the user's PIN.
const PIN_ATTEMPTS_TOPIC: &str = "PIN tries";
const SO_PIN_REPLACED: &str = "the SO PIN was not tried, because a marker on the token shows that a handover to admin holders has begun or \
    finished; see `dta ceremony admin status`";

/// Check whether an HSM is suitable for a D-TA.
///
/// It creates temporary objects and then destroys them. A wrong PIN uses up one attempt. It exits with 5 if any check
/// reports FAIL.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta hsm check --module /usr/lib/softhsm/libsofthsm2.so --token-label east --pin-file pin\n  \
    dta hsm check --instance east --so-pin-file so-pin")]
pub struct HsmCheckArgs {
    /// The vendor's PKCS#11 library.
    #[arg(long, value_name = "FILE", requires_all = ["token_label", "pin_file"], conflicts_with_all = ["InstanceArgs", "root"])]
    module: Option<PathBuf>,
    /// The token's label.
    #[arg(long, value_name = "LABEL", requires = "module", conflicts_with_all = ["InstanceArgs", "root"])]
    token_label: Option<String>,
    /// The token's serial number, if two tokens have that label.
    #[arg(long, value_name = "SERIAL", requires = "module", conflicts_with_all = ["InstanceArgs", "root"])]
    token_serial: Option<String>,
    /// The user PIN, in a file of mode 0600.
    #[arg(long, value_name = "FILE", requires = "module", conflicts_with_all = ["InstanceArgs", "root"])]
    pin_file: Option<PathBuf>,
    /// Take module, token and PIN file from this hsm.toml.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["module", "token_label", "token_serial", "pin_file", "InstanceArgs", "root"], help_heading = cli_support::BY_PATH_HEADING)]
    config: Option<PathBuf>,
    #[command(flatten)]
    instance: InstanceArgs,
    /// The security officer's PIN, to also test whether that PIN can be split among admin holders. The test sets both
    /// PINs to their current values.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    /// Load the library as this user [default: for root, dta-hsm if that user exists; otherwise yourself].
    #[arg(long, value_name = "NAME", value_parser = |name: &str| UnixUser::try_from(name.to_owned()))]
    user: Option<UnixUser>,
    /// Try a PIN even if the token reports that only one attempt is left.
    #[arg(long)]
    spend_last_try: bool,
}

pub(crate) fn run(args: &HsmCheckArgs) -> Result {
    let so_pin = read_so_pin(args.so_pin_file.as_deref())?;
    let directory = tempfile::tempdir().map_err(failed)?;
    let config = match &args.config {
        Some(path) => path.clone(),
        None if args.module.is_none() => find_hsm_config(&args.instance)?,
        None => args.write_config(directory.path()).map_err(failed)?,
    };

    let module = Config::read(&config)?.module;

    // An HSM that works for root may still refuse the service's user, who may lack the vendor's Unix group.
    let user_copy = UserConfigCopy::for_user(args.user.as_ref(), &config)?;
    let config = user_copy.as_ref().map_or(config, UserConfigCopy::config);
    let (mut capabilities, verdict) =
        match HsmChecker::begin(&config, last_attempt_policy(args.spend_last_try)) {
            Ok(checker) => checker.check_all(so_pin.as_ref()),
            Err(error) => (
                unreachable_report(&error),
                "No checks could be run on this HSM.",
            ),
        };

    if let Some(UserConfigCopy { user, .. }) = &user_copy {
        capabilities.findings.push(CapabilityFinding {
            level: CapabilityVerdict::Info,
            topic: "user",
            what: format!("the library was loaded as {}", user.name),
            remedy: may_lack_a_group(&capabilities).then(|| MISSING_GROUP_REMEDY.to_owned()),
        });
    }

    if capabilities
        .findings
        .iter()
        .all(|one| one.topic != "module")
    {
        capabilities.findings.insert(
            0,
            CapabilityFinding {
                level: CapabilityVerdict::Ok,
                topic: "module",
                what: module.display().to_string(),
                remedy: None,
            },
        );
    }

    if is_json() {
        print_json(
            &json!({ "ok": capabilities.is_suitable(), "seal": capabilities.mechanism, "findings": capabilities.findings, "verdict": verdict }),
        )?;
    } else {
        capabilities.findings.iter().for_each(print_finding);
    }

    if !capabilities.is_suitable() {
        return Err(Error::new(ExitKind::Hsm, verdict));
    }
    if !is_json() {
        println!("{verdict}");
    }
    Ok(())
}

impl HsmCheckArgs {
    /// Writes an hsm.toml from the flags. It contains no secret, and must be readable by the PIN file's owner, who
    /// loads the module.
    fn write_config(&self, directory: &Path) -> std::io::Result<PathBuf> {
        let absolute = |path: &PathBuf| {
            path::absolute(path)
                .unwrap_or_else(|_| path.clone())
                .display()
                .to_string()
        };

        let module = self.module.as_deref().map(hsm::module_setting);
        let keys = [
            ("module", module.map(|it| it.display().to_string())),
            ("token_label", self.token_label.clone()),
            ("token_serial", self.token_serial.clone()),
            ("pin_file", self.pin_file.as_ref().map(absolute)),
            ("socket", Some("hsm.sock".to_owned())),
        ];
        let table: toml::Table = keys
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?.into())))
            .collect();

        let file = directory.join("hsm.toml");
        fs::write(&file, table.to_string())?;
        fs::set_permissions(&file, Permissions::from_mode(0o644))?;
        fs::set_permissions(directory, Permissions::from_mode(0o755))?;
        Ok(file)
    }
}

/// A copy of an hsm.toml with a copy of the PIN that belongs to `user`. Root loads a module as the PIN file's owner.
struct UserConfigCopy {
    user: UnixUser,
    directory: tempfile::TempDir,
}

impl UserConfigCopy {
    /// `None` if the module is loaded as the right user anyway.
    fn for_user(named: Option<&UnixUser>, config: &Path) -> Result<Option<Self>> {
        let caller = rustix::process::geteuid();
        if !caller.is_root() {
            return match named.filter(|user| user.uid != caller.as_raw()) {
                Some(_) => Err(usage("only root can test as another user")),
                None => Ok(None),
            };
        }

        let mut copy = Config::read(config)?;
        let HsmPinSource::File(pin) = &copy.pin_file else {
            return Ok(None);
        };

        let is_roots = pin.metadata().is_ok_and(|file| file.uid() == 0);
        let usual = || {
            UnixUser::try_from(SERVICE_USER.to_owned())
                .ok()
                .filter(|_| is_roots)
        };
        // The check itself reports a PIN file that cannot be used.
        let (Some(user), Ok(_)) = (named.cloned().or_else(usual), copy.pin_file.read()) else {
            return Ok(None);
        };
        let gid = base::UnixAccount::by_uid(user.uid)?.map_or(user.uid, |it| it.gid);

        // In memory, so that no disk gets the PIN.
        let directory = tempfile::tempdir_in("/dev/shm").map_err(failed)?;
        let file = |name| directory.path().join(name);
        files::create(
            &file("pin"),
            &files::read(pin, 1_024)?,
            FileVisibility::Secret,
        )?;
        chown(file("pin"), Some(user.uid), Some(gid)).map_err(failed)?;

        copy.pin_file = HsmPinSource::File(file("pin"));
        let text = copy.to_private_toml(&file("hsm.sock"));
        files::create(&file("hsm.toml"), text.as_bytes(), FileVisibility::Public)?;
        if let Ok(variables) = fs::read(config.with_file_name("hsm.env")) {
            files::create(&file("hsm.env"), &variables, FileVisibility::Secret)?;
        }

        Ok(Some(Self { user, directory }))
    }

    fn config(&self) -> PathBuf {
        self.directory.path().join("hsm.toml")
    }
}

/// Checks an HSM's capabilities through a private `dta hsm` that has logged in to the token.
pub(crate) struct HsmChecker<'a> {
    pub(crate) info: HsmTokenInfo,
    config: &'a Path,
    module: PathBuf,
    last_attempt: LastPinAttemptPolicy,
    child: HsmChildProcess,
}

impl<'a> HsmChecker<'a> {
    pub(crate) fn begin(
        config: &'a Path,
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<Self, HsmError> {
        let child = spawn_for_check(config, last_attempt)?;
        Ok(Self {
            info: child.client().token_info()?,
            config,
            module: Config::read(config)?.module,
            last_attempt,
            child,
        })
    }

    pub(crate) fn check_as_user(&self) -> HsmCapabilityReport {
        let mut capabilities = HsmCapabilityReport::check(&self.child.client(), &self.info, None);

        // These libraries front chips of other makers, so we go by the library's name.
        let library = self.module.to_string_lossy();
        if library.contains("tpm2_pkcs11") {
            capabilities.warn_of_key_files("tpm2-pkcs11");
        }
        if library.contains("cloudhsm_pkcs11") {
            capabilities.warn_of_vendor_backups("a CloudHSM");
        }

        capabilities
    }

    pub(crate) fn check_as_officer(
        &self,
        capabilities: &mut HsmCapabilityReport,
        so_pin: Option<&HsmPin>,
    ) {
        // An admin set leaves a note before it replaces the SO PIN. A few attempts with the old PIN erase a real HSM.
        if so_pin.is_some() && capabilities.has_data_objects {
            match self.child.client().list_keys(ADMIN_NOTE_PREFIX) {
                Ok(notes) if notes.is_empty() => {}
                Ok(_) => {
                    return capabilities.add_finding(
                        CapabilityVerdict::Info,
                        "admin set",
                        SO_PIN_REPLACED,
                    );
                }
                Err(error) => return capabilities.add_failure("admin set", &error),
            }
        }

        match spawn_officer(self.config, &self.info.id(), Vec::new()) {
            Ok(mut officer) => officer.check_for_admin_set(
                capabilities,
                SoPin::LENGTH,
                so_pin.map(|pin| (pin, self.last_attempt)),
            ),
            Err(error) => capabilities.add_failure("admin set", &error),
        }
    }

    /// All findings, and the closing verdict.
    fn check_all(&self, so_pin: Option<&HsmPin>) -> (HsmCapabilityReport, &'static str) {
        let mut capabilities = self.check_as_user();
        let is_suitable = capabilities.is_suitable();
        let user_findings = capabilities.findings.len();
        self.check_as_officer(&mut capabilities, so_pin);

        let verdict = match (is_suitable, capabilities.is_suitable()) {
            (false, _) => "This HSM is not suitable as it is.",
            (true, false) => "As it is, this HSM is suitable only without an admin set.",
            (true, true) => "This HSM is suitable.",
        };

        // No SO PIN means that the user does not want an admin set tested.
        if so_pin.is_none() {
            capabilities.findings[user_findings..]
                .iter_mut()
                .for_each(|one| one.level = CapabilityVerdict::Info);
        }
        if is_suitable {
            capabilities.add_timings();
        }

        (capabilities, verdict)
    }
}

/// The token for a plan, if it is suitable. Warnings go to standard error.
pub(crate) fn choose_token(
    info: HsmTokenInfo,
    capabilities: &HsmCapabilityReport,
) -> Result<PlannedHsmToken> {
    let token = PlannedHsmToken {
        label: info.label,
        serial: info.serial,
        seal: capabilities.verdict()?,
    };

    for note in capabilities
        .findings_at(CapabilityVerdict::Info)
        .chain(token.notice())
    {
        terminal_io::print_diagnostic("note: ", &note);
    }
    Ok(token)
}

pub(crate) fn read_so_pin(file: Option<&Path>) -> Result<Option<HsmPin>> {
    file.map(|file| {
        HsmPinSource::File(file.to_owned())
            .read()
            .map_err(Error::from)
    })
    .transpose()
}

fn unreachable_report(error: &HsmError) -> HsmCapabilityReport {
    let topic = match error {
        HsmError::ModuleNotFound { .. }
        | HsmError::ModuleNotLoadable { .. }
        | HsmError::CannotStart { .. } => "module",
        _ if error.is_about_user_pin() => PIN_ATTEMPTS_TOPIC,
        _ => "token",
    };

    let mut capabilities = HsmCapabilityReport::default();
    capabilities.add_failure(topic, error);
    capabilities
}

/// Whether a missing Unix group could explain a failure. It cannot explain a refused PIN.
fn may_lack_a_group(capabilities: &HsmCapabilityReport) -> bool {
    let mut findings = capabilities.findings.iter();
    findings.any(|one| one.level == CapabilityVerdict::Fail && one.topic != PIN_ATTEMPTS_TOPIC)
}

fn print_finding(finding: &CapabilityFinding) {
    let level = match finding.level {
        CapabilityVerdict::Ok => "ok",
        CapabilityVerdict::Info => "info",
        CapabilityVerdict::Fail => "FAIL",
    };

    print_wrapped(&format!("{level:<5}{:<12}", finding.topic), &finding.what);
    if let Some(remedy) = &finding.remedy {
        print_wrapped(&format!("{:17}try: ", ""), remedy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_login_is_not_blamed_on_a_unix_group() {
        let token = hsm::HsmTokenId {
            label: "east".to_owned(),
            serial: "7".to_owned(),
        };
        let refused = HsmError::PinUnusable {
            token,
            problem: "C_Login returned CKR_GENERAL_ERROR".to_owned(),
            remedy: None,
        };
        assert!(!may_lack_a_group(&unreachable_report(&refused)));

        let unseen = HsmError::NoSuchToken {
            wanted: "east".to_owned(),
            present: Vec::new(),
        };
        assert!(may_lack_a_group(&unreachable_report(&unseen)));
    }
}
