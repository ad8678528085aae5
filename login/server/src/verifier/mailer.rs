//! Empties the outbox, and hands messages to `mail_command` and `sms_command`, on their standard input.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::sync::lock;
use login::email::{EmailMessage, PhoneNumber, Sender};
use login::name_normalisation::strip_invisible;
use login::outbox::MailerScope;
use login::{Error, SecretText};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use super::mail_health::MailFailureCause;
use super::state::{VerifierContext, VerifierServer, now};

const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a mailer looks for an email whose retry is due.
const POLL_INTERVAL: Duration = Duration::from_secs(20);
/// How much of the command's standard error goes into the log, in bytes.
const MAX_STDERR_LEN: usize = 1_000;

pub(super) const MAILERS: [MailerScope; 4] = [
    MailerScope::Announcements,
    MailerScope::Announcements,
    MailerScope::All,
    MailerScope::All,
];

/// Why a command has not accepted a message.
struct CommandFailure {
    /// `None` unless the command has ended by itself.
    exit_code: Option<i32>,
    reason: String,
}

impl From<io::Error> for CommandFailure {
    fn from(error: io::Error) -> Self {
        Self {
            exit_code: None,
            reason: error.to_string(),
        }
    }
}

/// Sends one mail after another, for as long as the verifier runs.
pub(super) async fn run_mailer(verifier: Arc<VerifierServer>, scope: MailerScope) {
    let mut outbox_wake = verifier.outbox_wake.subscribe();
    loop {
        let context = verifier.context("mailer");
        // The store logs its own failures, and the email is retried.
        let next = (verifier.may_run_shared_jobs())
            .then(|| context.run_blocking(|login| login.next_email(scope)));
        let Some(Ok(Some((email_id, mail)))) = next else {
            #[expect(clippy::let_underscore_must_use, reason = "the pause ends either way")]
            let _ = tokio::time::timeout(POLL_INTERVAL, outbox_wake.changed()).await;
            continue;
        };

        let is_sent = context.send_email(&mail).await;
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the health shows a failure, and the email is sent again"
        )]
        let _ = context.run_blocking(|login| match is_sent {
            true => login.mark_sent(&[email_id]),
            false => login.mark_failed(email_id),
        });
    }
}

impl VerifierContext {
    /// Refuses before anybody is invited.
    pub(super) fn ensure_sms_configured(&self) -> login::Result<()> {
        match self.loaded.config.sms_command.is_empty() {
            true => Err(Error::Mistake(
                "no text message can be sent, because `sms_command` is not set".to_owned(),
            )),
            false => Ok(()),
        }
    }

    /// Returns whether the command accepted it. The number is stored nowhere, so nothing tries again.
    pub(super) async fn send_sms(&self, number: &PhoneNumber, text: SecretText) -> bool {
        let Some((program, arguments)) = self.loaded.config.sms_command.split_first() else {
            return false;
        };

        let sent = run_with_timeout(
            program,
            &[arguments, &[number.as_str().to_owned()]].concat(),
            text,
        )
        .await;

        self.verifier
            .sms_failed
            .store(sent.is_err(), Ordering::Relaxed);
        let failure = sent
            .err()
            .map(|failure| failure.reason.replace(&number.as_str()[1..], "..."));
        failure
            .inspect(|error| {
                tracing::error!(error, program, "`sms_command` did not accept a message")
            })
            .is_none()
    }

    /// Returns whether the command accepted the mail. Without a command, nothing is sent.
    pub(super) async fn send_email(&self, mail: &EmailMessage) -> bool {
        let config = &self.loaded.config;
        let Some((program, arguments)) = config.mail_command.split_first() else {
            return false;
        };

        let from = config
            .mail_from
            .clone()
            .unwrap_or_else(|| Sender::default_for(config.page()));
        let sent = run_with_timeout(program, arguments, mail.render(&from, now())).await;

        self.verifier
            .mails
            .with_label_values(&[if sent.is_ok() { "sent" } else { "failed" }])
            .inc();
        let Err(CommandFailure { exit_code, reason }) = sent else {
            lock(&self.verifier.mail_health).record_success(mail.recipient());
            return true;
        };

        let cause = MailFailureCause::from_exit_code(exit_code);
        lock(&self.verifier.mail_health).record_failure(mail.recipient(), cause);
        tracing::error!(error = %reason, program, "`mail_command` did not accept an email");
        false
    }
}

async fn run_with_timeout(
    program: &str,
    arguments: &[String],
    message: SecretText,
) -> Result<(), CommandFailure> {
    let run = tokio::time::timeout(SEND_TIMEOUT, run_command(program, arguments, message));
    run.await.map_err(io::Error::from)?
}

/// A failure comes with what the command wrote to standard error.
async fn run_command(
    program: &str,
    arguments: &[String],
    message: SecretText,
) -> Result<(), CommandFailure> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (mut input, mut errors) = child
        .stdin
        .take()
        .zip(child.stderr.take())
        .expect("both are pipes");

    // A child of the command may keep the pipe open, so nothing waits long for its end.
    let listening = tokio::spawn(async move {
        let mut stderr = Vec::new();
        let mut part = [0; MAX_STDERR_LEN];
        while let Ok(Ok(length @ 1..)) =
            tokio::time::timeout(SEND_TIMEOUT, errors.read(&mut part)).await
        {
            stderr.extend(&part[..length]);
            stderr.drain(..stderr.len().saturating_sub(4 * MAX_STDERR_LEN));
        }
        stderr
    });

    let written = input.write_all(message.0.as_bytes()).await;
    drop(input);
    let status = child.wait().await?;
    if status.success() {
        return Ok(written?);
    }

    let stderr = tokio::time::timeout(Duration::from_secs(5), listening).await;
    let stderr = stderr.ok().and_then(Result::ok).unwrap_or_default();
    Err(CommandFailure {
        exit_code: status.code(),
        reason: format!(
            "{status}: {}",
            redact_codes(&String::from_utf8_lossy(&stderr))
        ),
    })
}

/// The end of the text, on one line. The command may have echoed the mail, so whatever could be part of an invitation is
/// left out.
fn redact_codes(text: &str) -> String {
    let is_code = |part: &str| part.len() >= 10;
    let has_code = |word: &&str| {
        word.split(|c: char| !(c.is_ascii_uppercase() || c.is_ascii_digit()))
            .any(is_code)
    };

    let words = text
        .split_whitespace()
        .map(|word| if has_code(&word) { "..." } else { word });
    let line = strip_invisible(&Vec::from_iter(words).join(" "));
    line[line.floor_char_boundary(line.len().saturating_sub(MAX_STDERR_LEN))..].to_owned()
}
