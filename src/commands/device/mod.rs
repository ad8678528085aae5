//! A test device and a test M-Pin server, so that a person can log in by hand.
//!
//! **Test tools.** A real device keeps its token in the phone's key store and asks for the PIN in its own interface. A
//! real M-Pin server counts wrong PINs, locks devices out, and uses TLS. These tools do none of that. They show that a
//! login works with what the D-TAs issue, or what is missing if it fails.

mod enroll;
mod fetch;
pub mod files;
mod login;
mod pin;
mod portal_client;
mod test_server;
pub mod test_server_protocol;
#[cfg(test)]
mod tests;

use base::Result;

const TEST_TOOL_WARNING: &str = "This is a test tool: the token is stored in a plain file, and the test server has no \
 lock-out and no TLS. Do not build a product on it.";

/// `dta device ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DeviceCommand {
    /// Enrol a test device: fetch a client share from every D-TA, choose a PIN, keep the token.
    #[command(after_help = format!(
        "Examples:\n  dta device enroll --invitation alice.invitation --device alice.device\n  \
         dta device enroll --config customer.toml --id alice@example.com \
         --device alice.device\n\n{TEST_TOOL_WARNING}"
    ))]
    Enroll(enroll::DeviceEnrollArgs),
    /// Run a test M-Pin server on loopback.
    #[command(after_help = format!(
        "Example: dta device server --server-share acme.server-share --require-permit --require-proof\n\n{TEST_TOOL_WARNING}"
    ))]
    Server(test_server::TestServerArgs),
    /// Sign in to a login service or a test M-Pin server, with a PIN and today's time permit.
    #[command(after_help = format!(
        "Examples:\n  dta device login --device alice.device\n  \
         dta device login --device alice.device --server 127.0.0.1:4000 \
         --config customer.toml\n\nExit codes: 0 accepted, 4 refused.\n\n{TEST_TOOL_WARNING}"
    ))]
    Login(login::DeviceLoginArgs),
}

pub(crate) fn run(command: DeviceCommand) -> Result {
    match command {
        DeviceCommand::Enroll(args) => enroll::run(args),
        DeviceCommand::Server(args) => test_server::run(args),
        DeviceCommand::Login(args) => login::run(args),
    }
}

/// Formats an `mpin_id` for display: as text if possible, otherwise in hexadecimal.
fn format_mpin_id(mpin_id: &[u8]) -> String {
    match std::str::from_utf8(mpin_id) {
        Ok(text) if !text.chars().any(char::is_control) => text.to_owned(),
        _ => hex::encode(mpin_id),
    }
}
