//! The command line of `dta restore`.

use std::path::PathBuf;

use base::Result;
use base::error::usage;
use cli_support::{BY_PATH_HEADING, InstanceArgs, parse_unit_safe_path};
use quorum::AuthorityId;

use crate::hsm_library::LibraryAccess;
use crate::setup_args::{CertificateArgs, existing_file, parse_module, parse_token_label};

const DTA_HEADING: &str = "For a D-TA";
const RECOVERY_HEADING: &str = "For a D-TA whose HSM is lost";
const LOGIN_HEADING: &str = "For a login service";

/// Restore a D-TA or a login service from a backup, optionally on another machine or a new HSM.
///
/// It says what will be lost, and asks before it writes anything. It then asks for the items that backups do not
/// contain. If it is interrupted, run it again: it resumes where it stopped.
///
/// Given a login service's database file, it replaces only the database of the stopped verifier, and keeps the old one.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta restore /mnt/backups/east\n  \
    dta restore /mnt/backups/east --remote-holders\n  \
    dta restore /mnt/backups/east --history east-3-9f2c41d07be65a38.history\n  \
    dta restore /mnt/backups/east --check\n  \
    dta restore /mnt/backups/east --new-hsm\n  \
    dta restore /mnt/backups/login --recovery-key login.recovery-key\n  \
    dta restore login-backup.db")]
pub struct RestoreArgs {
    /// A backup folder or a copy of it, one of its nightly-* files, or a file written by `dta backup --out`.
    #[arg(value_name = "PATH")]
    pub(super) path: PathBuf,
    /// Only check that the backup can be restored. This changes nothing. For a D-TA, it asks the HSM for the seal key.
    #[arg(long, conflicts_with_all = ["yes", "take_over_hsm", "CertificateArgs", "TokenArgs", "LibraryAccess", "remote_holders", "holder_keys", "shares", "replace", "log_is_lost", "checkpoint", "holders", "m", "approvers", "approvals", "plan"])]
    pub(super) check: bool,
    /// One of the folder's nightly-* files [default: the newest].
    #[arg(long, value_name = "FILE")]
    pub(super) backup: Option<PathBuf>,
    /// Restore without asking. A D-TA also needs --take-over-hsm, and --authority-id on a new machine.
    #[arg(long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) certificate: CertificateArgs,
    #[command(flatten)]
    pub(super) dta: DtaRestoreArgs,
    #[command(flatten)]
    pub(super) login: LoginRestoreArgs,
    #[command(flatten, next_help_heading = None)]
    pub(super) instance: InstanceArgs,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = DTA_HEADING)]
pub(super) struct DtaRestoreArgs {
    /// With --check: check only the files, on a machine that cannot reach the HSM.
    #[arg(long, requires = "check")]
    pub(super) without_hsm: bool,
    /// The D-TA's authority id, from your own records, a holder or a customer [default: ask, unless this machine knows
    /// the D-TA].
    #[arg(long, value_name = "HEX")]
    pub(super) authority_id: Option<AuthorityId>,
    /// Install a configuration that the D-TA has not signed, as in a backup of release 0.10.0 or earlier.
    #[arg(long, conflicts_with = "check")]
    pub(super) unsigned_config: bool,
    /// Replace the existing state even if it is still usable. A copy of that state is kept.
    #[arg(long)]
    pub(super) replace: bool,
    /// Confirm that this D-TA's other machines are permanently shut down. The unlock takes the HSM from them.
    #[arg(long)]
    pub(super) take_over_hsm: bool,
    /// The directory on another disk for the last checkpoint [default: as before].
    #[arg(long, value_name = "DIR", value_parser = parse_unit_safe_path)]
    pub(super) anchor_dir: Option<PathBuf>,
    /// The directory of the audit log, if it has survived elsewhere. The D-TA then continues that log.
    #[arg(long, value_name = "DIR")]
    pub(super) audit: Option<PathBuf>,
    /// Discard changes that were made after the backup, according to the audit log or the HSM.
    #[arg(long)]
    pub(super) accept_older: bool,
    /// For a backup from before a reshare: the .history file that today's holders keep with their shares.
    #[arg(long, value_name = "FILE", conflicts_with = "new_hsm")]
    pub(super) history: Option<PathBuf>,
    /// Begin a new log, even if a copy of the old one seems complete.
    #[arg(long, conflicts_with = "audit")]
    pub(super) log_is_lost: bool,
    #[command(flatten)]
    pub(super) token: TokenArgs,
    /// The holders answer by email or in their page: write their request, and take the answers in this directory.
    #[arg(long, conflicts_with_all = ["holder_keys", "new_hsm"])]
    pub(super) remote_holders: bool,
    #[command(flatten)]
    pub(super) access: LibraryAccess,
    /// For scripts: a holder's key file, called NAME.holder; repeat for each holder who takes part.
    #[arg(long = "holder-key", value_name = "FILE", value_parser = existing_file, requires = "shares")]
    pub(super) holder_keys: Vec<PathBuf>,
    /// For scripts: the passphrase of each --holder-key.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(super) passphrase_files: Vec<PathBuf>,
    /// For scripts: a share file with its original file name, or a directory of them; repeat for several.
    #[arg(long = "share", value_name = "FILE|DIR", requires = "holder_keys")]
    pub(super) shares: Vec<PathBuf>,
    /// Recover the D-TA onto a new HSM, using the shares of the recovery quorum.
    #[arg(long, help_heading = RECOVERY_HEADING)]
    pub(super) new_hsm: bool,
    #[command(flatten)]
    pub(super) recovery: RecoveryArgs,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
pub(super) struct TokenArgs {
    /// The PKCS#11 library of the HSM [default: as before].
    #[arg(long, value_name = "FILE", value_parser = parse_module)]
    pub(super) module: Option<PathBuf>,
    /// The label of the HSM token [default: as before].
    #[arg(long, value_name = "LABEL", value_parser = parse_token_label)]
    pub(super) token_label: Option<String>,
    /// The token's serial number, if several tokens have the same label.
    #[arg(long, value_name = "SERIAL")]
    pub(super) token_serial: Option<String>,
    /// A file of mode 0600 with the token's user PIN. It is copied.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) pin_file: Option<PathBuf>,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = RECOVERY_HEADING)]
#[group(requires = "new_hsm")]
pub(super) struct RecoveryArgs {
    /// A customer's customer.toml, whose pinned keys are used to verify the backup; repeat for several.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) pins: Vec<PathBuf>,
    /// Recover without verifying the backup against a customer's customer.toml.
    #[arg(long, conflicts_with = "pins")]
    pub(super) without_pins: bool,
    /// The old log's last checkpoint, from a witness or a customer.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) checkpoint: Option<PathBuf>,
    /// The public key file of a holder who will unlock the recovered D-TA; repeat for each holder [default: the same
    /// holders].
    #[arg(long = "holder-pub", value_name = "FILE")]
    pub(super) holders: Vec<PathBuf>,
    /// How many holders are needed to unlock [default: as before].
    #[arg(long)]
    pub(super) m: Option<u8>,
    /// The public key file of an approver, who signs the plan first. Repeat for each approver; at least two are
    /// required [default: the approvers of the last plan].
    #[arg(long = "approver-pub", value_name = "FILE")]
    pub(super) approvers: Vec<PathBuf>,
    /// Name no approvers in the plan.
    #[arg(long, conflicts_with_all = ["approvers", "approvals", "check"])]
    pub(super) no_approvers: bool,
    /// An approval, or a directory of them; repeat for several [default: this directory].
    #[arg(long = "approval", value_name = "FILE|DIR")]
    pub(super) approvals: Vec<PathBuf>,
    /// Where the plan is written. If the file exists, that plan is used [default: NAME-recovery-EPOCH.toml].
    #[arg(long, value_name = "FILE")]
    pub(super) plan: Option<PathBuf>,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(next_help_heading = LOGIN_HEADING)]
pub(super) struct LoginRestoreArgs {
    /// The file or the pipe with the recovery key, or - for standard input [default: a hidden prompt].
    #[arg(long, value_name = "FILE")]
    pub(super) recovery_key: Option<PathBuf>,
    #[command(flatten)]
    pub(super) postgres: PostgresArgs,
    /// For a database file: do not check the MACs of its rows. Use this if all keys from the time of the backup are
    /// lost.
    #[arg(long)]
    pub(super) unverified: bool,
    /// For a database file: do not carry over who was disabled or removed, which groups were taken away, and which devices
    /// have ended in the login.db that is replaced.
    #[arg(long, conflicts_with = "check")]
    pub(super) discard_restrictions: bool,
    /// For a database file: the login service's verifier.toml [default: $DTA_LOGIN_CONFIG].
    #[arg(long, value_name = "FILE", conflicts_with_all = ["InstanceArgs", "root"], help_heading = BY_PATH_HEADING)]
    pub(super) config: Option<PathBuf>,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
pub(super) struct PostgresArgs {
    /// The PostgreSQL database, as `postgres://USER@HOST[,HOST]/DATABASE` [default: as before].
    #[arg(long, value_name = "URL")]
    pub(super) database: Option<String>,
    /// A file of mode 0600 with the database's password. It is copied.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) database_password_file: Option<PathBuf>,
    /// The certificate of the database's private CA. It is copied.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(super) database_ca_file: Option<PathBuf>,
}

/// Refuses a group of flags that cannot take effect, if any of them is given.
pub(super) fn ensure_no_flags<T: Default + PartialEq>(flags: &T, why: &str) -> Result {
    if *flags == T::default() {
        return Ok(());
    }
    Err(usage(why.to_owned()).remedy_is("omit these flags"))
}
