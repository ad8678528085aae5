//! `dta hsm plan`: the plan of a change of HSMs, for those who review and approve it.

use std::path::PathBuf;

use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use hsm::capability_check::HsmCapabilityReport;
use hsm::{HsmClient, HsmTimeouts};
use operator_protocol::plan::{HsmChangeKind, HsmTemplateInput, PlannedHsmToken, hsm_template};

use crate::cli::current_set_plan::inherit_approvers;
use crate::cli::hsm_check;
use crate::cli::plan_file::read_public_files;

/// Print a plan for adding or removing an HSM.
///
/// The plan refers to the running authority's current manifest, so it is valid only until that manifest changes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta hsm plan --add --hsm-socket /run/dta/hsm2.sock > hsm2.toml\n  \
    dta hsm plan --remove 7f3a9b2c > less.toml")]
#[group(id = "which", required = true, multiple = false, args = ["add", "remove"])]
pub struct HsmPlanArgs {
    /// Add the HSM behind --hsm-socket.
    #[arg(long, requires = "hsm_socket")]
    add: bool,
    /// Remove the HSM with this serial number, as shown by `dta hsm list`.
    #[arg(long, value_name = "SERIAL")]
    remove: Option<String>,
    /// The socket of the `dta hsm` that serves the new token. The token is tested as in `dta hsm check`.
    #[arg(long, value_name = "SOCKET", conflicts_with = "remove")]
    hsm_socket: Option<PathBuf>,
    /// An approver's public file, from `dta holder new`. Pass at least two. The D-TA's own approvers must
    /// sign in any case [default: the D-TA's approvers].
    #[arg(long = "approver-pub", value_name = "FILE")]
    approvers: Vec<PathBuf>,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(super) fn run(args: &HsmPlanArgs) -> Result {
    let chain = manifest_chain(&args.socket)?;
    let current = chain.current();

    let (change, token) = match (&args.remove, &args.hsm_socket) {
        (Some(serial), _) => {
            let mut keys = current.hsm_keys.iter();
            let key = keys.find(|key| key.hsm.as_str() == serial);
            let key = key.ok_or_else(|| {
                Error::new(ExitKind::Refused, format!("there is no HSM {serial}"))
                    .remedy_is("see `dta hsm list`")
            })?;
            let token = PlannedHsmToken {
                label: key.token_label.to_string(),
                serial: serial.clone(),
                seal: key.seal.mechanism(),
            };
            (HsmChangeKind::Remove, token)
        }
        (None, Some(socket)) => {
            let client = HsmClient::new(socket, HsmTimeouts::default());
            let token_info = client.token_info()?;
            let capabilities = HsmCapabilityReport::check(&client, &token_info, None);
            let token = hsm_check::choose_token(token_info, &capabilities)?;
            (HsmChangeKind::Add, token)
        }
        (None, None) => return Err(Error::new(ExitKind::Usage, "--hsm-socket is needed")),
    };

    let text = hsm_template(HsmTemplateInput {
        authority: &current.authority,
        succeeds: &current.hash(),
        change,
        token: &token,
        approvers: &read_public_files(&args.approvers)?,
    });
    let mut text = text.map_err(|error| {
        let remedy = error.remedy();
        Error::new(ExitKind::Usage, error).with_remedy(remedy)
    })?;
    if args.approvers.is_empty() {
        inherit_approvers(&mut text, &args.socket, &chain)?;
    }

    print!("{text}");
    Ok(())
}
