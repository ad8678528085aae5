//! The operator's requests that create invitations, and the delivery of those by email or SMS.

use login::email::{EmailMessage, PhoneNumber};
use login::imports::{ImportChanges, ImportList, InvitationDelivery, shared_address_warning};
use login::invitations::Invitation;
use login::users::UserUpdate;
use login::{JobLease, Result, Seconds};

use super::{InvitationOutcome, InvitationView, LoginOperatorResponse};
use crate::verifier::state::VerifierContext;

/// After this many failures in a row, the remaining invitations are printed instead.
const MAX_EMAIL_FAILURES: u32 = 3;

pub(super) async fn add_user(
    context: &VerifierContext,
    person: UserUpdate,
    delivery: InvitationDelivery,
) -> Result<LoginOperatorResponse> {
    let (made, others) = context.run_blocking(|login| {
        login.check_language(&person)?;
        let made = login.atomically(|| {
            login.invite(login.add_user(&person)?.id, delivery.life, delivery.by_mail)
        })?;
        login
            .users_sharing_address(&made.user)
            .map(|others| (made, others))
    })?;

    let changes = ImportChanges {
        warnings: others
            .iter()
            .map(|other| shared_address_warning(&person.name, other))
            .collect(),
        added: vec![person.name],
        ..ImportChanges::default()
    };
    deliver_invitations(context, (changes, vec![made]), None).await
}

pub(super) async fn invite(
    context: &VerifierContext,
    name: &str,
    delivery: InvitationDelivery,
) -> Result<LoginOperatorResponse> {
    let made = context.run_blocking(|login| {
        login.invite(
            login.require_user(name)?.id,
            delivery.life,
            delivery.by_mail,
        )
    })?;
    deliver_invitations(context, (ImportChanges::default(), vec![made]), None).await
}

pub(super) async fn invite_by_sms(
    context: &VerifierContext,
    name: &str,
    lifetime: Seconds,
    number: &PhoneNumber,
) -> Result<LoginOperatorResponse> {
    context.ensure_sms_configured()?;
    let (made, text) = context.run_blocking(|login| {
        let made = login.invite(login.require_user(name)?.id, lifetime, false)?;
        login.text_message(&made, false).map(|text| (made, text))
    })?;

    let is_sent = context.send_sms(number, text).await;
    let expires = made.expires;
    let url = (!is_sent).then_some(made.url);
    let invited = InvitationView {
        name: made.user.name,
        email: None,
        expires,
        url,
        mail_failed: !is_sent,
    };

    let changes = ImportChanges {
        warnings: Vec::from_iter(context.invitation_warning().await),
        ..ImportChanges::default()
    };
    Ok(LoginOperatorResponse::Outcome(InvitationOutcome {
        changes,
        invitations: vec![invited],
    }))
}

pub(super) fn preview_import(
    context: &VerifierContext,
    list: ImportList<'_>,
) -> Result<LoginOperatorResponse> {
    Ok(LoginOperatorResponse::Outcome(InvitationOutcome {
        changes: context.run_blocking(|login| login.preview_import(list))?,
        invitations: Vec::new(),
    }))
}

pub(super) async fn import(
    context: &VerifierContext,
    list: ImportList<'_>,
    delivery: InvitationDelivery,
) -> Result<LoginOperatorResponse> {
    let lease = context.run_blocking(|login| login.begin_import(&context.verifier.name))?;
    let importing = async {
        let made = context.run_blocking(|login| login.import(&lease, list, delivery))?;
        let answer = deliver_invitations(context, made, Some(&lease)).await?;
        context
            .run_blocking(|login| login.confirm_handout(&lease))
            .map(|()| answer)
    };
    let answer = importing.await;

    #[expect(
        clippy::let_underscore_must_use,
        reason = "the lease runs out by itself"
    )]
    let _ = context.run_blocking(|login| login.release_lease(&lease));
    answer
}

/// Mails the invitations. The operator gets those that were not sent. An import keeps its lease meanwhile.
pub(in crate::verifier) async fn deliver_invitations(
    context: &VerifierContext,
    (mut changes, made): (ImportChanges, Vec<Invitation>),
    lease: Option<&JobLease>,
) -> Result<LoginOperatorResponse> {
    let mut invitations = Vec::new();
    let mut unsent = Vec::new();
    let mut failures = 0;
    let mut unreached = Vec::new();
    for Invitation {
        user,
        url,
        expires,
        email_id,
        ..
    } in made
    {
        let mut is_sent = false;
        if let Some(email_id) = email_id {
            let mail = EmailMessage::invitation(&user, &url, expires, &context.loaded.settings);
            if let Some(mail) = mail.filter(|_| failures < MAX_EMAIL_FAILURES) {
                is_sent = context.send_email(&mail).await;
                failures = if is_sent { 0 } else { failures + 1 };
                if let Some(lease) = lease {
                    context.run_blocking(|login| login.renew_lease(lease))?;
                }
            }
            if is_sent {
                context.run_blocking(|login| login.mark_sent(&[email_id]))?;
            } else {
                unsent.push(email_id);
                unreached.push(user.id);
            }
        }

        invitations.push(InvitationView {
            name: user.name,
            email: user.email,
            expires,
            url: (!is_sent).then_some(url),
            mail_failed: email_id.is_some() && !is_sent,
        });
    }

    if let Some(lease) = lease {
        context.run_blocking(|login| login.record_undelivered(lease, &unreached))?;
    }
    context.run_blocking(|login| login.mark_abandoned(&unsent))?;

    if !invitations.is_empty() {
        let warning = context.invitation_warning().await;
        changes.warnings.extend(warning);
    }
    Ok(LoginOperatorResponse::Outcome(InvitationOutcome {
        changes,
        invitations,
    }))
}
