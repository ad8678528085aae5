//! Hands mails to `mail_command`, on its standard input.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use login::Secret;
use login::mail::Mail;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::state::Turn;

const SENT_WITHIN: Duration = Duration::from_secs(30);

impl Turn {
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
        let _place = self.verifier.mailers.acquire().await;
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

    /// Sends in the background.
    pub(super) fn send_later(&self, mail: Option<Mail>) {
        if let Some(mail) = mail {
            let turn = self.clone();
            tokio::spawn(async move { turn.send(&mail).await });
        }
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
