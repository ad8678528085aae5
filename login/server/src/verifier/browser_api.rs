//! The endpoints for browsers: `/authorize`, `/logout`, `/device`, and the PIN page's `/api`.

use std::time::Duration;

use base::sync::lock;
use http::HeaderValue;
use http::header::CACHE_CONTROL;
use login::api::{FinishLoginRequest, InvitationLookupRequest};
use login::applications::FormParams;
use login::{Error, LoginRefusal, Result, SecretText};
use qrcode::QrCode;
use serde::Deserialize;
use serde_json::{Value, json};
use server_support::http::{BufferedResponse, json_reply, reply, see_other, with_header};
use wire::address::IpRange;

use super::forwarded_request::{ForwardedPortalRequest, MARK_COOKIE_PREFIX, SESSION_COOKIE};
use super::permits_and_shares::TodaysPermit;
use super::redirect::{auto_post_page, redirect_or_post};
use super::state::VerifierContext;
use crate::portal_protocol::{PublicVerifierRoute, REFUSAL_HEADER, refusal_reply};

/// Every proxy takes an address of this length.
const MAX_URL_LEN: usize = 2_000;
/// A requested invitation is looked at after this long, and a random time of up to 255 ms more.
const MIN_INVITATION_DELAY: Duration = Duration::from_millis(100);

// The bodies of the calls that only the page makes. `login::api` has those of every device.

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PageContextBody {
    request: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PhoneApprovalBody {
    request: String,
    #[serde(default)]
    browser: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ConfirmDigitsBody {
    request: String,
    code: SecretText,
    digits: SecretText,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RefuseToSignBody {
    request: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ContinueToAppBody {
    onward: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignOutBody {
    logout: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EndSessionBody {
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EmailInvitationBody {
    name: String,
    language: Option<String>,
}

pub(super) async fn answer(
    call: &ForwardedPortalRequest,
    route_kind: PublicVerifierRoute,
) -> BufferedResponse {
    let reply = match route_kind {
        PublicVerifierRoute::Navigation => navigate(call),
        _ if call.route() == ("GET", "/api/logo") => logo(call),
        _ => api(call).await,
    };
    let reply = reply.unwrap_or_else(|error| refusal_reply(error.refusal()));

    let epoch = *lock(&call.context.verifier.epoch);
    match epoch {
        Some(epoch) => call.clear_cache_once(reply, epoch),
        None => reply,
    }
}

fn navigate(call: &ForwardedPortalRequest) -> Result<BufferedResponse> {
    let mut browser = call.browser();
    let destination = call.header("sec-fetch-dest");
    // A frame learns nothing about a session.
    if destination.is_some_and(|into| ["iframe", "frame", "embed", "object"].contains(&into)) {
        browser.session = None;
    }

    let wants_a_page = call
        .header("accept")
        .is_some_and(|kinds| kinds.contains("text/html"));
    let is_seen = destination.map_or(wants_a_page, |into| into == "document");

    let form = match (call.route(), call.head.uri.query()) {
        ((_, "/device"), _) => {
            let query = call.query();
            let code = query.get("user_code").unwrap_or_default();
            let page = call.context.decide(|login| Ok(login.approval_url(code)))?;
            return Ok(see_other(&page.0));
        }
        (("GET", _), _) => call.query(),
        (("POST", "/authorize"), Some("onward")) => {
            let form = FormParams::parse(&call.body);
            let onward = form.get("onward").unwrap_or_default();
            return Ok(redirect_or_post(
                &call
                    .context
                    .decide(|login| login.continue_to_app(onward, &browser))?,
            ));
        }
        (("POST", _), Some("again")) => FormParams::parse(&call.body),
        (("POST", "/logout"), _) if !is_seen => FormParams::parse(&call.body),
        (("POST", path), _) => return Ok(resend_same_site(call, path)),
        _ => return Err(LoginRefusal::Malformed.into()),
    };

    if call.route().1 == "/logout" {
        return Ok(see_other(
            &call
                .context
                .decide(|login| login.logout(&form, &browser, is_seen))?
                .0,
        ));
    }

    let new_mark = browser.marks.is_empty().then(SecretText::random_long);
    browser.marks.extend(new_mark.clone());
    let reply = redirect_or_post(
        &call
            .context
            .decide(|login| login.authorize(&form, &browser))?,
    );

    Ok(match new_mark {
        Some(mark) => call.set_cookie(
            reply,
            &format!("{MARK_COOKIE_PREFIX}{}", login::random::<4>()),
            Some(&mark),
        ),
        None => reply,
    })
}

/// Browsers omit the cookies from a cross-site POST. They send them with a GET that follows, or with a POST from here.
fn resend_same_site(call: &ForwardedPortalRequest, path: &str) -> BufferedResponse {
    let mut address = call.settings().page.url();
    let fields = url::form_urlencoded::parse(&call.body);
    address.set_path(path);
    address.query_pairs_mut().extend_pairs(fields);

    match address.as_str().len() <= MAX_URL_LEN {
        true => see_other(address.as_str()),
        false => auto_post_page(&format!("{path}?again"), fields),
    }
}

fn logo(call: &ForwardedPortalRequest) -> Result<BufferedResponse> {
    let (media_type, bytes) = call
        .context
        .loaded
        .logo
        .clone()
        .ok_or(LoginRefusal::NotFound)?;
    let mut reply = reply(200, media_type, bytes, None);
    reply
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("max-age=3600"));
    Ok(reply)
}

async fn api(call: &ForwardedPortalRequest) -> Result<BufferedResponse> {
    // Another site cannot send JSON without a preflight, and this check refuses the preflight too.
    let is_own = call.is_json()
        && call
            .header("origin")
            .is_none_or(|origin| origin == call.settings().page.as_str());
    let (("POST", path), true) = (call.route(), is_own) else {
        return Err(LoginRefusal::Malformed.into());
    };

    let context = &call.context;
    let browser = call.browser();

    // A tab names the user whose account it shows.
    if let Some(user) = call.query().get("user") {
        let user = user.parse().map_err(|_| LoginRefusal::Malformed)?;
        context.decide(|login| login.ensure_no_other_user(&browser, user))?;
    }

    let answer = match path {
        "/api/context" => match page_context(call) {
            Err(Error::Refused(LoginRefusal::StaleRequest)) => return stale_request(call),
            answer => answer?,
        },
        "/api/invitation" => {
            let InvitationLookupRequest { code } = call.json()?;
            let mut invited = match context.decide(|login| login.read_invitation(&code)) {
                Err(Error::Refused(refusal))
                    if context.decide(|login| login.was_invitation_used(&code))? =>
                {
                    return Ok(json_reply(
                        refusal.status(),
                        &json!({ "error": refusal.code(), "used": true }),
                    ));
                }
                invited => invited?,
            };
            invited.no_shares = context.enrolment_outage().await.is_some();
            json!(invited)
        }
        "/api/enrol" => json!(context.enrol(&call.json()?).await?),
        "/api/permit" => match context.permit(&call.json()?).await? {
            TodaysPermit::NotNeeded => Value::Null,
            TodaysPermit::Given(permit) => json!(permit),
            TodaysPermit::Missing => {
                // A device of an earlier release would not know a new code.
                let refusal = LoginRefusal::Unavailable;
                let body = json!({ "error": refusal.code(), "no_permit": true });
                return Ok(with_header(
                    json_reply(refusal.status(), &body),
                    REFUSAL_HEADER,
                    &refusal.code(),
                ));
            }
        },
        "/api/key" => {
            let device = call.json()?;
            let mut moving = context.decide(|login| login.key_move_status(&device))?;
            // A move that keeps the PIN asks nothing of the person, so it may as well be tried.
            moving.no_shares = moving.new_pin && context.enrolment_outage().await.is_some();
            json!(moving)
        }
        "/api/phone" if may_use_a_phone(context) => {
            let asked: PhoneApprovalBody = call.json()?;
            let (code, url) = context.decide(|login| {
                login.request_phone_approval(&asked.request, &browser, &asked.browser)
            })?;
            json!({ "code": code, "url": url, "qr": qr_code(&url) })
        }
        "/api/approval" => {
            let InvitationLookupRequest { code } = call.json()?;
            json!(context.decide(|login| login.screen_to_approve(&code))?)
        }
        "/api/own-approval" => {
            let asked = call.json()?;
            json!({ "approved": context.decide(|login| login.own_approval(&asked))? })
        }
        "/api/decline" => {
            let InvitationLookupRequest { code } = call.json()?;
            context.decide(|login| login.decline_screen(&code))?;
            json!({})
        }
        "/api/phone-status" => {
            let InvitationLookupRequest { code } = call.json()?;
            json!({ "works": context.decide(|login| login.is_screen_waiting(&code))? })
        }
        "/api/password-status" => {
            let InvitationLookupRequest { code } = call.json()?;
            json!({ "works": context.decide(|login| login.is_password_open(&browser, &code))? })
        }
        "/api/confirm" => {
            let ConfirmDigitsBody {
                request,
                code,
                digits,
            } = call.json()?;
            let (onward, last_sign_in) =
                context.decide(|login| login.confirm_digits(&request, &browser, &code, &digits))?;
            let reply = json_reply(200, &json!({ "onward": onward }));
            return Ok(call.remember_sign_in(reply, &last_sign_in));
        }
        "/api/refuse" => {
            let RefuseToSignBody { request } = call.json()?;
            json!({ "onward": context.decide(|login| login.refuse_to_sign(&request, &browser))? })
        }
        "/api/admission" => {
            let admission = call.json()?;
            context.decide(|login| login.precheck_admission(&admission, &browser))?;
            json!({})
        }
        "/api/begin" => {
            let begin = call.json()?;
            json!(context.decide(|login| login.begin_login(begin, &browser))?)
        }
        "/api/finish" => return finish(call, &call.json()?).await,
        "/api/onward" => {
            let ContinueToAppBody { onward } = call.json()?;
            let next = context.decide(|login| login.continue_to_app(&onward, &browser))?;
            json!({ "redirect": next.url() })
        }
        "/api/sessions" => {
            json!({ "sessions": context.decide(|login| login.own_sessions(&browser))? })
        }
        "/api/end-session" => {
            let EndSessionBody { id } = call.json()?;
            context.decide(|login| login.end_own_session(&browser, &id))?;
            json!({})
        }
        "/api/sign-out" => {
            let SignOutBody { logout } = call.json()?;
            let next = context.decide(|login| {
                login.sign_out(&browser)?;
                Ok(logout.and_then(|packed| login.post_logout_redirect(&packed)))
            })?;
            return Ok(call.set_cookie(
                json_reply(200, &json!({ "redirect": next })),
                SESSION_COOKIE,
                None,
            ));
        }
        "/api/mail" if !context.loaded.config.mail_command.is_empty() => {
            spawn_email_invitation(call, call.json()?);
            json!({})
        }
        _ => return Err(LoginRefusal::NotFound.into()),
    };

    Ok(json_reply(200, &answer))
}

fn page_context(call: &ForwardedPortalRequest) -> Result<Value> {
    let PageContextBody { request } = call.json()?;
    let browser = call.browser();
    let (mut asked, account) = call.context.decide(|login| {
        Ok((
            request
                .map(|request| login.describe_request(&request, &browser))
                .transpose()?,
            login.account(&browser)?,
        ))
    })?;

    let config = &call.context.loaded.config;
    if let Some(asked) = &mut asked {
        asked.phone &= may_use_a_phone(&call.context);
    }
    let takers = call.settings().apps.iter().filter(|app| app.radius);
    let passwords =
        Vec::from_iter(takers.map(
            |app| json!({ "id": app.id, "name": app.name, "form": app.password_form.is_some() }),
        ));

    Ok(json!({
        "asked": asked,
        "account": account,
        "dtas": call.settings().master.dtas,
        "mail": !config.mail_command.is_empty(),
        "mail_recovery": call.settings().mail_recovery,
        "radius": !passwords.is_empty(),
        "passwords": passwords,
        "phone": call.settings().apps.iter().any(|app| app.phone || app.device_grant),
        "moving": call.settings().previous.is_some(),
        "third_factor": config.third_factor,
        "verify_at": config.verify_at,
        "site": call.settings().site_name,
        "logo": call.context.loaded.logo.is_some(),
        "help": config.help_contact,
        "words": call.settings().translations,
    }))
}

/// Refuses a call of `context`, and says how to get back to the application.
fn stale_request(call: &ForwardedPortalRequest) -> Result<BufferedResponse> {
    let PageContextBody { request } = call.json()?;
    let request = request.unwrap_or_default();
    let back = call
        .context
        .decide(|login| Ok(login.return_link(&request, &call.browser())))?;

    let refusal = LoginRefusal::StaleRequest;
    let answer = json!({ "error": refusal.code(), "back": back });
    Ok(json_reply(refusal.status(), &answer))
}

async fn finish(
    call: &ForwardedPortalRequest,
    finish: &FinishLoginRequest,
) -> Result<BufferedResponse> {
    let context = &call.context;
    let browser = call.browser();
    let goes_onward = call.head.uri.query() == Some("onward");
    let steps = async {
        let counted = context.decide_in_task(|login| login.count_answer(finish, &browser));
        let tested = counted.await?.test_pin(&context.loaded.settings);
        let finished =
            context.decide_in_task(|login| login.conclude_login(&tested, &browser, goes_onward));
        finished.await.inspect(|_| tested.mark_settled())
    };

    let finished = steps.await;
    call.context.count_login(&finished);
    let finished = finished?;
    base::sync::lock(&context.verifier.sign_in_addresses).record_sign_in(
        &finished.accepted.name,
        &context.address,
        context.is_relayed,
    );
    if finished.devices_changed {
        call.context.verifier.wake_up();
    }

    let mut answer = json!(finished.accepted);
    if let Some(url) = &finished.accepted.url {
        answer["qr"] = json!(qr_code(url));
    }

    let reply = json_reply(200, &answer);
    let reply = match &finished.session {
        Some(session) => call.set_cookie(reply, SESSION_COOKIE, Some(session)),
        None => reply,
    };
    let reply = match &finished.last_sign_in {
        Some(value) => call.remember_sign_in(reply, value),
        None => reply,
    };
    Ok(call.mark_as_enrolled(reply))
}

/// Runs after the reply, so timing does not reveal whether the user exists.
fn spawn_email_invitation(
    call: &ForwardedPortalRequest,
    EmailInvitationBody { name, language }: EmailInvitationBody,
) {
    let context = call.context.clone();
    tokio::spawn(async move {
        // An existing user takes more work. Begun at once, it would measurably slow the reply or the caller's next request.
        let [jitter] = login::random::<1>().0;
        tokio::time::sleep(MIN_INVITATION_DELAY + Duration::from_millis(jitter.into())).await;

        let asked = context.decide(|login| login.invite_by_email(&name, language));
        if let Ok(true) = asked {
            context.verifier.outbox_wake.send_replace(());
        }
    });
}

pub(super) fn may_use_a_phone(context: &VerifierContext) -> bool {
    let is_within = |networks: &Vec<IpRange>| {
        context
            .address
            .parse()
            .is_ok_and(|address| networks.iter().any(|one| one.contains(address)))
    };
    context
        .loaded
        .config
        .phone_networks
        .as_ref()
        .is_none_or(is_within)
}

/// The rows of a QR code for `url`, with `#` for a dark module.
fn qr_code(url: &SecretText) -> Option<Vec<String>> {
    let drawn = QrCode::new(&url.0)
        .ok()?
        .render()
        .dark_color('#')
        .light_color(' ')
        .build();
    Some(drawn.lines().map(str::to_owned).collect())
}
