//! The process behind an [`super::SecurityOfficer`]. It has one peer and one token login, and exits when its standard input
//! closes.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use zeroize::Zeroizing;

use crate::config::Config;
use crate::pin::HsmPin;
use crate::token::security_officer::SecurityOfficerToken;
use hsm_client::HsmError;
use hsm_client::protocol::{HsmFrameBody, HsmTransportError, receive, send, wait_for_input};

use super::protocol::{SecurityOfficerReply, SecurityOfficerRequest};

const FRAME_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers requests on standard input, which is a socket, until the peer disconnects.
///
/// # Errors
/// When standard input is not a socket. Errors from the token go to the peer instead.
pub(crate) fn serve(config: &Config) -> Result<(), HsmError> {
    let stream = standard_input()?;
    let mut token = match SecurityOfficerToken::load(config) {
        Ok(token) => token,
        Err(error) => {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the peer may have left already"
            )]
            let _ = send_reply(&stream, &SecurityOfficerReply::Failed { error }, &[]);
            return Ok(());
        }
    };

    let server = env!("CARGO_PKG_VERSION").to_owned();
    let mut sent = send_reply(&stream, &SecurityOfficerReply::Hello { server }, &[]);
    while sent.is_ok() && wait_for_input(&stream) {
        sent = match receive::<SecurityOfficerRequest>(&stream, Instant::now() + FRAME_TIMEOUT) {
            Ok(frame) => {
                let (reply, body) = answer(&mut token, config, &frame.head, frame.body);
                send_reply(&stream, &reply, &body)
            }
            Err(HsmTransportError::Invalid(error)) => {
                // The frame boundaries are lost.
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the peer may have left already"
                )]
                let _ = send_reply(&stream, &SecurityOfficerReply::Failed { error }, &[]);
                return Ok(());
            }
            Err(broken) => Err(broken),
        };
    }
    Ok(())
}

fn answer(
    token: &mut SecurityOfficerToken,
    config: &Config,
    request: &SecurityOfficerRequest,
    body: HsmFrameBody,
) -> (SecurityOfficerReply, Vec<u8>) {
    let doing = request.description();
    match perform(token, config, request, body) {
        Ok(answer) => {
            tracing::info!(doing, "done");
            answer
        }
        Err(error) => {
            tracing::warn!(doing, %error, "a request was refused or failed");
            (SecurityOfficerReply::Failed { error }, Vec::new())
        }
    }
}

fn perform(
    token: &mut SecurityOfficerToken,
    config: &Config,
    request: &SecurityOfficerRequest,
    body: HsmFrameBody,
) -> Result<(SecurityOfficerReply, Vec<u8>), HsmError> {
    let bare = |reply| Ok((reply, Vec::new()));
    match request {
        SecurityOfficerRequest::Look { token: wanted } => {
            let info = token.pin_info(wanted)?;
            return bare(SecurityOfficerReply::Officer { info });
        }
        SecurityOfficerRequest::Note {
            token: wanted,
            label,
        } => {
            return Ok((
                SecurityOfficerReply::Bytes {},
                token.get_note(wanted, label)?,
            ));
        }
        SecurityOfficerRequest::LogIn {
            token: wanted,
            last_try: last_attempt,
        } => token.log_in(wanted, parse_pin(body)?, *last_attempt)?,
        SecurityOfficerRequest::SetUserPin {} => token.set_user_pin(&parse_pin(body)?)?,
        SecurityOfficerRequest::SetSoPin {} => token.set_so_pin(parse_pin(body)?)?,
        SecurityOfficerRequest::PutNote { label } => token.put_note(label, body.as_bytes())?,
        SecurityOfficerRequest::TryDuties {} => {
            let lacks = token.test_admin_operations(&config.pin_file.read()?)?;
            return bare(SecurityOfficerReply::Lacks { lacks });
        }
        SecurityOfficerRequest::LogOut {} => token.log_out(),
        SecurityOfficerRequest::CheckUserPin { token: wanted } => {
            token.check_user_pin(wanted, &parse_pin(body)?)?
        }
    }
    bare(SecurityOfficerReply::Done {})
}

fn parse_pin(body: HsmFrameBody) -> Result<HsmPin, HsmError> {
    let text = std::str::from_utf8(body.as_bytes()).map_err(|_| HsmError::Protocol {
        problem: "a PIN is not UTF-8".to_owned(),
    })?;
    Ok(HsmPin::from(Zeroizing::new(text.to_owned())))
}

fn standard_input() -> Result<UnixStream, HsmError> {
    let refuse = |problem: String| HsmError::Io {
        path: "/dev/stdin".into(),
        problem,
    };

    let input = std::io::stdin();
    let not_a_socket = |e| refuse(format!("is not a socket from a ceremony: {e}"));
    peer_credentials::peer_uid(input.as_fd()).map_err(not_a_socket)?;

    let fd = input
        .as_fd()
        .try_clone_to_owned()
        .map_err(|e| refuse(e.to_string()))?;
    Ok(UnixStream::from(fd))
}

fn send_reply(
    stream: &UnixStream,
    reply: &SecurityOfficerReply,
    body: &[u8],
) -> Result<(), HsmTransportError> {
    send(stream, reply, body, Instant::now() + FRAME_TIMEOUT)
}
