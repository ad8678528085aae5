//! Empties the outbox, and hands mails to `mail_command`, on its standard input.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use login::Secret;
use login::mail::Mail;
use login::outbox::Duty;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::state::{Context, Verifier};

const SENT_WITHIN: Duration = Duration::from_secs(30);
/// How often a mailer looks for a letter whose pause is over.
const LOOK_EVERY: Duration = Duration::from_secs(20);
pub(super) const MAILERS: [Duty; 4] = [
    Duty::Announcements,
    Duty::Announcements,
    Duty::All,
    Duty::All,
];

/// Sends one mail after another, for as long as the verifier runs.
pub(super) async fn work(verifier: Arc<Verifier>, duty: Duty) {
    let mut post = verifier.post.subscribe();
    loop {
        let context = verifier.context("mailer");
        // The store logs its own failures, and the letter comes again.
        let Ok(Some((letter, mail))) = context.on_store(|login| login.next_mail(duty)) else {
            let _ = tokio::time::timeout(LOOK_EVERY, post.changed()).await;
            continue;
        };
        if context.send(&mail).await {
            let _ = context.on_store(|login| login.mailed(&[letter]));
        }
    }
}

impl Context {
    /// Returns whether the command accepted the mail. Without a command, nothing is sent.
    pub(super) async fn send(&self, mail: &Mail) -> bool {
        let config = &self.loaded.config;
        let Some((program, arguments)) = config.mail_command.split_first() else {
            return false;
        };
        let from = config
            .mail_from
            .clone()
            .unwrap_or_else(|| format!("login@{}", config.page().host()));
        let sent = tokio::time::timeout(
            SENT_WITHIN,
            hand_over(program, arguments, mail.message(&from)),
        )
        .await
        .unwrap_or_else(|late| Err(late.into()));
        self.verifier
            .mails
            .with_label_values(&[if sent.is_ok() { "sent" } else { "failed" }])
            .inc();
        sent.inspect_err(
            |error| tracing::error!(%error, program, "`mail_command` did not accept a mail"),
        )
        .is_ok()
    }
}

/// Discards the command's output, since it may echo the mail and thus the invitation.
async fn hand_over(program: &str, arguments: &[String], message: Secret) -> io::Result<()> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    if let Some(mut input) = child.stdin.take() {
        input.write_all(message.0.as_bytes()).await?;
    }
    let status = child.wait().await?;
    if status.success() {
        Ok(())
    } else {
        Err(io::Error::other(status.to_string()))
    }
}
