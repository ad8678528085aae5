//! Empties the outbox, and hands messages to `mail_command` and `sms_command`, on their standard input.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use login::mail::{Mail, PhoneNumber, Sender};
use login::names::visible;
use login::outbox::Duty;
use login::{Error, Secret};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;

use super::state::{Context, Verifier, now};

const SENT_WITHIN: Duration = Duration::from_secs(30);
/// How often a mailer looks for an email whose retry is due.
const LOOK_EVERY: Duration = Duration::from_secs(20);
/// How much of the command's standard error goes into the log, in bytes.
const LONGEST_COMPLAINT: usize = 1_000;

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
        // The store logs its own failures, and the email is retried.
        let next =
            (verifier.works_for_all()).then(|| context.on_store(|login| login.next_mail(duty)));
        let Some(Ok(Some((letter, mail)))) = next else {
            let _ = tokio::time::timeout(LOOK_EVERY, post.changed()).await;
            continue;
        };

        if context.send(&mail).await {
            let _ = context.on_store(|login| login.mailed(&[letter]));
        }
    }
}

impl Context {
    /// Refuses before anybody is invited.
    pub(super) fn expect_sms(&self) -> login::Result<()> {
        match self.loaded.config.sms_command.is_empty() {
            true => Err(Error::Mistake(
                "no text message can be sent, because `sms_command` is not set".to_owned(),
            )),
            false => Ok(()),
        }
    }

    /// Returns whether the command accepted it. The number is stored nowhere, so nothing tries again.
    pub(super) async fn send_sms(&self, number: &PhoneNumber, text: Secret) -> bool {
        let Some((program, arguments)) = self.loaded.config.sms_command.split_first() else {
            return false;
        };

        let sent = hand_over(
            program,
            &[arguments, &[number.as_str().to_owned()]].concat(),
            text,
        )
        .await;

        let failure = sent
            .err()
            .map(|error| error.to_string().replace(&number.as_str()[1..], "..."));
        failure
            .inspect(|error| {
                tracing::error!(error, program, "`sms_command` did not accept a message")
            })
            .is_none()
    }

    /// Returns whether the command accepted the mail. Without a command, nothing is sent.
    pub(super) async fn send(&self, mail: &Mail) -> bool {
        let config = &self.loaded.config;
        let Some((program, arguments)) = config.mail_command.split_first() else {
            return false;
        };

        let from = config
            .mail_from
            .clone()
            .unwrap_or_else(|| Sender::at(config.page()));
        let sent = hand_over(program, arguments, mail.message(&from, now())).await;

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

async fn hand_over(program: &str, arguments: &[String], message: Secret) -> io::Result<()> {
    tokio::time::timeout(SENT_WITHIN, run(program, arguments, message)).await?
}

/// A failure comes with what the command wrote to standard error.
async fn run(program: &str, arguments: &[String], message: Secret) -> io::Result<()> {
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
        let mut said = Vec::new();
        let mut part = [0; LONGEST_COMPLAINT];
        while let Ok(Ok(length @ 1..)) =
            tokio::time::timeout(SENT_WITHIN, errors.read(&mut part)).await
        {
            said.extend(&part[..length]);
            said.drain(..said.len().saturating_sub(4 * LONGEST_COMPLAINT));
        }
        said
    });

    let written = input.write_all(message.0.as_bytes()).await;
    drop(input);
    let status = child.wait().await?;
    if status.success() {
        return written;
    }

    let said = tokio::time::timeout(Duration::from_secs(5), listening).await;
    let said = said.ok().and_then(Result::ok).unwrap_or_default();
    Err(io::Error::other(format!(
        "{status}: {}",
        without_codes(&String::from_utf8_lossy(&said))
    )))
}

/// The end of the text, on one line. The command may have echoed the mail, so whatever could be part of an invitation is
/// left out.
fn without_codes(text: &str) -> String {
    let is_code = |part: &str| part.len() >= 10;
    let has_code = |word: &&str| {
        word.split(|c: char| !(c.is_ascii_uppercase() || c.is_ascii_digit()))
            .any(is_code)
    };

    let words = text
        .split_whitespace()
        .map(|word| if has_code(&word) { "..." } else { word });
    let line = visible(&Vec::from_iter(words).join(" "));
    line[line.floor_char_boundary(line.len().saturating_sub(LONGEST_COMPLAINT))..].to_owned()
}
