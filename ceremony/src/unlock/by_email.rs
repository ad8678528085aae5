//! An unlock by remote holders, in as many runs of `dta unlock`, `dta init` or `dta restore` as they need.

use std::path::{Path, PathBuf};

use base::{Error, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{self, AwaitedParty};
use operator_protocol::operator::{AuthorityState, OperatorOp, StatusReport};
use operator_protocol::session::SessionRequest;
use operator_protocol::temporary_holder;
use serde_json::json;

use super::fetch_request;
use super::open_unlock::OpenUnlock;
use crate::answers::OpenRequest;
use crate::answers::directory::{self, AWAIT_ANSWERS};
use crate::change::driver::MAX_OPEN_MINUTES;

/// `dta unlock --remote-holders`. It succeeds on an unlocked D-TA, because holders at the machine may have finished.
pub(super) fn run(socket: &OperatorSocketArgs) -> Result {
    let instance = socket.instance()?;
    let name = instance.as_ref().map_or("dta", |instance| &instance.name);
    let request_file = request_file(name);

    let status = socket.status()?;
    if status.state != AuthorityState::Unlocked {
        ensure_real_holders(&status, name)?;
        unlock(socket, &request_file)?;
    }
    directory::remove_request(&request_file)?;
    output::print(&socket.status()?, |_| println!("unlocked"))
}

/// Where the request of the instance with this name is kept.
#[must_use]
pub fn request_file(instance: &str) -> PathBuf {
    format!("{instance}-unlock-request.txt").into()
}

/// Refuses to ask people for the share of the temporary holder, which only `dta init` has.
pub fn ensure_real_holders(status: &StatusReport, instance: &str) -> Result {
    if status.set.holders != [temporary_holder::NAME] {
        return Ok(());
    }
    Err(waiting_error(status, json!({})).remedy_is(format!(
        "finish its first ceremony with `dta init {instance}`, in the directory where that began. Then run the same \
         command again"
    )))
}

/// Opens a session unless one is open, keeps its request in `request_file`, and submits the answers in the current
/// directory. Succeeds once the D-TA is unlocked.
pub fn unlock(socket: &OperatorSocketArgs, request_file: &Path) -> Result {
    let request = open_for_a_day(socket)?;
    let mut open = OpenUnlock::new(socket, request.clone());
    open.status = Some(socket.status()?);
    directory::exchange(&mut open, &request, request_file)?;
    if open.awaited().is_empty() {
        return Ok(());
    }

    let details =
        json!({ "request_file": request_file, "expires": request.session.session.expires });
    Err(waiting_error(&socket.status()?, details).remedy_is(AWAIT_ANSWERS))
}

/// The error of a guided command that waits for the holders' shares. `details` are further members of its JSON.
#[must_use]
pub fn waiting_error(status: &StatusReport, details: serde_json::Value) -> Error {
    let mut missing = status.set.holders.clone();
    missing.retain(|holder| !has_answered(status, holder));

    let message = format!(
        "the D-TA is sealed: it has {} of {} shares, and none from {}",
        status.accepted.len(),
        status.set.m,
        missing.join(", ")
    );
    output::waiting(AwaitedParty::Holders, &missing, details, message)
}

/// `dta unlock` opens a session for a few minutes, which would end before the holders have read their mail.
fn open_for_a_day(socket: &OperatorSocketArgs) -> Result<SessionRequest> {
    let request = fetch_request::open_or_join_for(socket, Some(MAX_OPEN_MINUTES))?;
    let session = &request.session.session;
    let seconds = (session.expires.unix_seconds()).saturating_sub(session.created.unix_seconds());
    let lifetime = u16::try_from(seconds.div_ceil(60)).unwrap_or(u16::MAX);
    if lifetime >= MAX_OPEN_MINUTES {
        return Ok(request);
    }

    let minutes = Some(MAX_OPEN_MINUTES - lifetime);
    fetch_request::complete_request(socket, socket.call(OperatorOp::SessionExtend { minutes })?)
}

fn has_answered(status: &StatusReport, holder: &str) -> bool {
    // The last share stays to be sent again if the HSM was down when it arrived.
    let is_complete = status.accepted.len() >= usize::from(status.set.m);
    !is_complete && status.accepted.iter().any(|share| share.holder == holder)
}
