//! The process behind an [`super::Officer`]. It has one peer and one token login, and exits when its standard input
//! closes.

use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use zeroize::Zeroizing;

use crate::config::Config;
use crate::pin::Pin;
use crate::token::officer::OfficerToken;
use hsm_client::HsmError;
use hsm_client::protocol::{Body, Broken, receive, send, wait_for_input};

use super::protocol::{Reply, Request};

const FRAME_WITHIN: Duration = Duration::from_secs(5);

/// Answers requests on standard input, which is a socket, until the peer disconnects.
///
/// # Errors
/// When standard input is not a socket. Errors from the token go to the peer instead.
pub(crate) fn serve(config: &Config) -> Result<(), HsmError> {
    let stream = standard_input()?;
    let mut token = match OfficerToken::load(config) {
        Ok(token) => token,
        Err(error) => {
            // Best effort: the peer may have left already.
            let _ = say(&stream, &Reply::Failed { error }, &[]);
            return Ok(());
        }
    };

    let server = env!("CARGO_PKG_VERSION").to_owned();
    let mut kept = say(&stream, &Reply::Hello { server }, &[]);
    while kept.is_ok() && wait_for_input(&stream) {
        kept = match receive::<Request>(&stream, Instant::now() + FRAME_WITHIN) {
            Ok(frame) => {
                let (reply, body) = answer(&mut token, config, &frame.head, frame.body);
                say(&stream, &reply, &body)
            }
            Err(Broken::Invalid(error)) => {
                // The frame boundaries are lost.
                let _ = say(&stream, &Reply::Failed { error }, &[]);
                return Ok(());
            }
            Err(broken) => Err(broken),
        };
    }
    Ok(())
}

fn answer(
    token: &mut OfficerToken,
    config: &Config,
    request: &Request,
    body: Body,
) -> (Reply, Vec<u8>) {
    let doing = request.doing();
    match perform(token, config, request, body) {
        Ok(answer) => {
            tracing::info!(doing, "done");
            answer
        }
        Err(error) => {
            tracing::warn!(doing, %error, "a request was refused or failed");
            (Reply::Failed { error }, Vec::new())
        }
    }
}

fn perform(
    token: &mut OfficerToken,
    config: &Config,
    request: &Request,
    body: Body,
) -> Result<(Reply, Vec<u8>), HsmError> {
    let bare = |reply| Ok((reply, Vec::new()));
    match request {
        Request::Look { token: wanted } => {
            let info = token.look(wanted)?;
            return bare(Reply::Officer { info });
        }
        Request::Note {
            token: wanted,
            label,
        } => return Ok((Reply::Bytes {}, token.note(wanted, label)?)),
        Request::LogIn {
            token: wanted,
            last_try,
        } => token.log_in(wanted, pin(body)?, *last_try)?,
        Request::SetUserPin {} => token.set_user_pin(&pin(body)?)?,
        Request::SetSoPin {} => token.set_so_pin(pin(body)?)?,
        Request::PutNote { label } => token.put_note(label, body.as_bytes())?,
        Request::TryDuties {} => {
            let lacks = token.try_duties(&config.pin_file.read()?)?;
            return bare(Reply::Lacks { lacks });
        }
        Request::LogOut {} => token.log_out(),
        Request::CheckUserPin { token: wanted } => token.check_user_pin(wanted, &pin(body)?)?,
    }
    bare(Reply::Done {})
}

fn pin(body: Body) -> Result<Pin, HsmError> {
    let text = std::str::from_utf8(body.as_bytes()).map_err(|_| HsmError::Protocol {
        problem: "a PIN is not UTF-8".to_owned(),
    })?;
    Ok(Pin::from(Zeroizing::new(text.to_owned())))
}

fn standard_input() -> Result<UnixStream, HsmError> {
    let refuse = |problem: String| HsmError::Io {
        path: "/dev/stdin".into(),
        problem,
    };

    let input = std::io::stdin();
    let not_a_socket = |e| refuse(format!("is not a socket from a ceremony: {e}"));
    rustix::net::sockopt::socket_peercred(&input).map_err(not_a_socket)?;

    let fd = input
        .as_fd()
        .try_clone_to_owned()
        .map_err(|e| refuse(e.to_string()))?;
    Ok(UnixStream::from(fd))
}

fn say(stream: &UnixStream, reply: &Reply, body: &[u8]) -> Result<(), Broken> {
    send(stream, reply, body, Instant::now() + FRAME_WITHIN)
}
