//! The operator socket: one JSON object per line from a permitted user, one reply line each.
//!
//! This module only transports lines. The [`Controller`] runs the operations one at a time on a blocking thread. Status
//! requests bypass it, so they never wait for a slow HSM.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use audit::OperatorIdentity;
use operator_protocol::operator::{
    MAX_REQUEST_LEN, OperatorOp, OperatorReplyBody, OperatorSocketReply, OperatorSocketRequest,
    PermittedCaller,
};
use server_support::process::ShutdownSignal;
use server_support::unix_socket::{AllowedUsers, BoundSocket};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Notify;
use wire::{Problem, ProblemType};

use crate::controller::Controller;
use crate::hsm::token::with_remedy;
use crate::issue::issuer::ShareIssuer;

/// Limit on concurrent connections per user. A further one closes that user's oldest idle connection.
const MAX_CONNECTIONS: usize = 64;
/// An idle connection is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// How long the caller has to read a reply.
const SEND_TIMEOUT: Duration = Duration::from_secs(90);

/// One connection's slot.
#[derive(Default)]
struct OperatorConnectionSlot {
    is_working: AtomicBool,
    evicted: Notify,
}

/// Serves the operator socket, and holds what each connection needs.
#[derive(Clone)]
pub(crate) struct OperatorServer {
    pub(crate) controller: Arc<Controller>,
    pub(crate) issuer: Arc<ShareIssuer>,
    /// Who may connect.
    pub(crate) users: AllowedUsers,
    /// The users who may do more than read the status.
    pub(crate) operators: AllowedUsers,
}

impl OperatorServer {
    /// Serves until shutdown is requested.
    pub(crate) async fn serve(self, mut socket: BoundSocket, shutdown: ShutdownSignal) {
        let mut slots = HashMap::<u32, Vec<Weak<OperatorConnectionSlot>>>::new();
        loop {
            let mut stream = tokio::select! {
                stream = socket.accept() => stream,
                () = shutdown.requested() => return,
            };

            let uid = match self.users.admit(&stream) {
                Ok(uid) => uid,
                Err(error) => {
                    tracing::warn!(%error, "refused an operator connection");
                    continue;
                }
            };

            if let Some(slot) = acquire_slot(slots.entry(uid).or_default()) {
                tokio::spawn(self.clone().serve_connection(stream, uid, slot));
                continue;
            }

            let detail = format!("user {uid} already has {MAX_CONNECTIONS} operations in progress");
            tracing::warn!("{detail}");
            let refusal = OperatorSocketReply::<OperatorReplyBody> {
                id: 0,
                result: Err(Problem::new(ProblemType::Overloaded, detail)),
            };
            // One line fits into the buffer of a new socket.
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the caller is refused even if it has left"
            )]
            let _ = stream.write_all(&refusal.to_line()).await;
        }
    }

    async fn serve_connection(
        self,
        stream: UnixStream,
        uid: u32,
        slot: Arc<OperatorConnectionSlot>,
    ) {
        let (read, mut write) = stream.into_split();
        let mut lines = BufReader::new(read);
        loop {
            let line = tokio::select! {
                line = next_line(&mut lines) => line,
                () = slot.evicted.notified() => None,
            };

            slot.is_working.store(true, Ordering::Relaxed);
            let reply = match line {
                Some(Ok(line)) => self.answer(&line, uid).await,
                Some(Err(problem)) => OperatorSocketReply {
                    id: 0,
                    result: Err(problem),
                },
                None => return,
            };

            if send(&mut write, reply).await.is_err() {
                return;
            }
            slot.is_working.store(false, Ordering::Relaxed);
        }
    }

    async fn answer(&self, line: &[u8], uid: u32) -> OperatorSocketReply<OperatorReplyBody> {
        let OperatorSocketRequest { id, op, login_uid } = match OperatorSocketRequest::parse(line) {
            Ok(request) => request,
            Err(problem) => {
                return OperatorSocketReply {
                    id: OperatorSocketRequest::id_of(line),
                    result: Err(problem),
                };
            }
        };

        // The unit hides other users' processes from the authority, so it cannot look up the login uid itself.
        let operator = OperatorIdentity {
            uid,
            claimed_login_uid: login_uid,
        };

        if op.rules().caller != PermittedCaller::AnyUser && !self.operators.contains(uid) {
            let problem = Problem::new(
                ProblemType::NotPermitted,
                format!("user {uid} may only ask for the status"),
            );
            let remedy = "run it as root or as one of `operator_users`";
            return OperatorSocketReply {
                id,
                result: Err(with_remedy(problem, Some(remedy))),
            };
        }

        let controller = Arc::clone(&self.controller);
        let issuer = Arc::clone(&self.issuer);
        let work = tokio::task::spawn_blocking(move || match op {
            OperatorOp::Status {} => Ok(issuer.status().report().into()),
            // Reload the nonces now, so that the very next request is served. If this fails, a periodic task retries and logs
            // the cause.
            OperatorOp::ClockConfirm {} => controller
                .perform(op, operator)
                .inspect(|_| drop(issuer.handle_clock_rollback())),
            op => controller.perform(op, operator),
        });

        let result = work.await.unwrap_or_else(|panic| {
            tracing::error!(%panic, "an operation failed with an internal error");
            Err(Problem::new(
                ProblemType::Internal,
                "the operation failed with an internal error; see the authority's log for details",
            ))
        });
        OperatorSocketReply { id, result }
    }
}

/// Takes one of a user's connection slots. `None` while all are busy.
fn acquire_slot(
    slots: &mut Vec<Weak<OperatorConnectionSlot>>,
) -> Option<Arc<OperatorConnectionSlot>> {
    slots.retain(|slot| slot.strong_count() > 0);
    if slots.len() >= MAX_CONNECTIONS {
        let idle = slots.iter().position(|slot| {
            slot.upgrade()
                .is_none_or(|slot| !slot.is_working.load(Ordering::Relaxed))
        })?;
        if let Some(slot) = slots.remove(idle).upgrade() {
            slot.evicted.notify_one();
        }
    }

    let slot = Arc::default();
    slots.push(Arc::downgrade(&slot));
    Some(slot)
}

/// Reads the next line, or `None` at the end. An overlong line is refused, and ends the connection.
async fn next_line(lines: &mut BufReader<OwnedReadHalf>) -> Option<Result<Vec<u8>, Problem>> {
    let mut line = Vec::new();
    let mut limited = lines.take(MAX_REQUEST_LEN as u64 + 1);
    let read = tokio::time::timeout(IDLE_TIMEOUT, limited.read_until(b'\n', &mut line)).await;

    match read {
        Ok(Ok(1..)) if line.ends_with(b"\n") => Some(Ok(line)),
        Ok(Ok(1..)) if line.len() > MAX_REQUEST_LEN => {
            let detail = format!("the line is longer than {MAX_REQUEST_LEN} bytes");
            Some(Err(Problem::new(ProblemType::TooLarge, detail)))
        }
        // The connection was closed, possibly in mid-line, or was idle for too long.
        _ => None,
    }
}

async fn send(
    write: &mut OwnedWriteHalf,
    reply: OperatorSocketReply<OperatorReplyBody>,
) -> std::io::Result<()> {
    tokio::time::timeout(SEND_TIMEOUT, write.write_all(&reply.into_line())).await?
}

#[cfg(test)]
mod tests;
