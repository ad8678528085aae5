//! The endpoints for browsers: `/authorize`, `/logout`, `/device`, and the PIN page's `/api`.

use base::sync::lock;
use http::HeaderValue;
use http::header::CACHE_CONTROL;
use login::api::{Code, Finish};
use login::applications::Form;
use login::{Error, Refusal, Result, Secret};
use qrcode::QrCode;
use serde::Deserialize;
use serde_json::{Value, json};
use server_support::http::{Reply, json_reply, reply, see_other, with};
use wire::address::IpRange;

use super::call::{Call, MARK, SESSION};
use super::dtas::TodaysPermit;
use super::relay::{posting, send_on};
use super::state::Context;
use crate::link::{Part, REFUSAL, refusal_reply};

/// Every proxy takes an address of this length.
const LONGEST_GET: usize = 2_000;

// The bodies of the calls that only the page makes. `login::api` has those of every device.

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AskContext {
    request: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AskPhone {
    request: String,
    #[serde(default)]
    browser: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Confirm {
    request: String,
    code: Secret,
    digits: Secret,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Refuse {
    request: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Onward {
    onward: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SignOut {
    logout: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EndSession {
    id: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AskMail {
    name: String,
    language: Option<String>,
}

pub(super) async fn answer(call: &Call, part: Part) -> Reply {
    let reply = match part {
        Part::Navigation => navigate(call),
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

fn navigate(call: &Call) -> Result<Reply> {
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
            let page = call
                .context
                .decide(|login| Ok(login.address_to_approve(code)))?;
            return Ok(see_other(&page.0));
        }
        (("GET", _), _) => call.query(),
        (("POST", "/authorize"), Some("onward")) => {
            let form = Form::parse(&call.body);
            let onward = form.get("onward").unwrap_or_default();
            return Ok(send_on(
                &call
                    .context
                    .decide(|login| login.onward(onward, &browser))?,
            ));
        }
        (("POST", _), Some("again")) => Form::parse(&call.body),
        (("POST", "/logout"), _) if !is_seen => Form::parse(&call.body),
        (("POST", path), _) => return Ok(from_this_site(call, path)),
        _ => return Err(Refusal::Malformed.into()),
    };

    if call.route().1 == "/logout" {
        return Ok(see_other(
            &call
                .context
                .decide(|login| login.logout(&form, &browser, is_seen))?
                .0,
        ));
    }

    let new_mark = browser.marks.is_empty().then(Secret::long);
    browser.marks.extend(new_mark.clone());
    let reply = send_on(
        &call
            .context
            .decide(|login| login.authorize(&form, &browser))?,
    );

    Ok(match new_mark {
        Some(mark) => call.set_cookie(
            reply,
            &format!("{MARK}{}", login::random::<4>()),
            Some(&mark),
        ),
        None => reply,
    })
}

/// Browsers omit the cookies from a cross-site POST. They send them with a GET that follows, or with a POST from here.
fn from_this_site(call: &Call, path: &str) -> Reply {
    let mut address = call.settings().page.url();
    let fields = url::form_urlencoded::parse(&call.body);
    address.set_path(path);
    address.query_pairs_mut().extend_pairs(fields);

    match address.as_str().len() <= LONGEST_GET {
        true => see_other(address.as_str()),
        false => posting(&format!("{path}?again"), fields),
    }
}

fn logo(call: &Call) -> Result<Reply> {
    let (media_type, bytes) = call.context.loaded.logo.clone().ok_or(Refusal::NotFound)?;
    let mut reply = reply(200, media_type, bytes, None);
    reply
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("max-age=3600"));
    Ok(reply)
}

async fn api(call: &Call) -> Result<Reply> {
    // Another site cannot send JSON without a preflight, and this check refuses the preflight too.
    let is_own = call.is_json()
        && call
            .header("origin")
            .is_none_or(|origin| origin == call.settings().page.as_str());
    let (("POST", path), true) = (call.route(), is_own) else {
        return Err(Refusal::Malformed.into());
    };

    let context = &call.context;
    let browser = call.browser();
    let answer = match path {
        "/api/context" => match page_context(call) {
            Err(Error::Refused(Refusal::StaleRequest)) => return stale_request(call),
            answer => answer?,
        },
        "/api/invitation" => {
            let Code { code } = call.json()?;
            let mut invited = match context.decide(|login| login.invited(&code)) {
                Err(Error::Refused(refusal))
                    if context.decide(|login| login.was_used(&code))? =>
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
                let refusal = Refusal::Unavailable;
                let body = json!({ "error": refusal.code(), "no_permit": true });
                return Ok(with(
                    json_reply(refusal.status(), &body),
                    REFUSAL,
                    &refusal.code(),
                ));
            }
        },
        "/api/key" => {
            let device = call.json()?;
            let mut moving = context.decide(|login| login.moving(&device))?;
            // A move that keeps the PIN asks nothing of the person, so it may as well be tried.
            moving.no_shares = moving.new_pin && context.enrolment_outage().await.is_some();
            json!(moving)
        }
        "/api/phone" if may_use_a_phone(context) => {
            let asked: AskPhone = call.json()?;
            let (code, url) = context
                .decide(|login| login.ask_phone(&asked.request, &browser, &asked.browser))?;
            json!({ "code": code, "url": url, "qr": qr_code(&url) })
        }
        "/api/approval" => {
            let Code { code } = call.json()?;
            json!(context.decide(|login| login.screen_to_approve(&code))?)
        }
        "/api/decline" => {
            let Code { code } = call.json()?;
            context.decide(|login| login.decline(&code))?;
            json!({})
        }
        "/api/confirm" => {
            let Confirm {
                request,
                code,
                digits,
            } = call.json()?;
            json!({ "onward": context.decide(|login| login.confirm(&request, &browser, &code, &digits))? })
        }
        "/api/refuse" => {
            let Refuse { request } = call.json()?;
            json!({ "onward": context.decide(|login| login.refuse_to_sign(&request, &browser))? })
        }
        "/api/admission" => {
            let admission = call.json()?;
            context.decide(|login| login.admission(&admission, &browser))?;
            json!({})
        }
        "/api/begin" => {
            let begin = call.json()?;
            json!(context.decide(|login| login.begin(begin, &browser))?)
        }
        "/api/finish" => return finish(call, &call.json()?).await,
        "/api/onward" => {
            let Onward { onward } = call.json()?;
            let next = context.decide(|login| login.onward(&onward, &browser))?;
            json!({ "redirect": next.url() })
        }
        "/api/sessions" => {
            json!({ "sessions": context.decide(|login| login.own_sessions(&browser))? })
        }
        "/api/end-session" => {
            let EndSession { id } = call.json()?;
            context.decide(|login| login.end_own_session(&browser, &id))?;
            json!({})
        }
        "/api/sign-out" => {
            let SignOut { logout } = call.json()?;
            let next = context.decide(|login| {
                login.sign_out(&browser)?;
                Ok(logout.and_then(|packed| login.after_logout(&packed)))
            })?;
            return Ok(call.set_cookie(
                json_reply(200, &json!({ "redirect": next })),
                SESSION,
                None,
            ));
        }
        "/api/mail" if !context.loaded.config.mail_command.is_empty() => {
            mail(call, call.json()?);
            json!({})
        }
        _ => return Err(Refusal::NotFound.into()),
    };

    Ok(json_reply(200, &answer))
}

fn page_context(call: &Call) -> Result<Value> {
    let AskContext { request } = call.json()?;
    let browser = call.browser();
    let (mut asked, account) = call.context.decide(|login| {
        Ok((
            request
                .map(|request| login.asked(&request, &browser))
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
        "words": call.settings().words,
    }))
}

/// Refuses a call of `context`, and says how to get back to the application.
fn stale_request(call: &Call) -> Result<Reply> {
    let AskContext { request } = call.json()?;
    let request = request.unwrap_or_default();
    let back = call
        .context
        .decide(|login| Ok(login.way_back(&request, &call.browser())))?;

    let refusal = Refusal::StaleRequest;
    let answer = json!({ "error": refusal.code(), "back": back });
    Ok(json_reply(refusal.status(), &answer))
}

async fn finish(call: &Call, finish: &Finish) -> Result<Reply> {
    let context = &call.context;
    let browser = call.browser();
    // The flag is a query because a verifier of 0.5.0 ignores that, and refuses an unknown member.
    let goes_onward = call.head.uri.query() == Some("onward");
    let steps = async {
        let counted = context.decide_in_task(|login| login.count(finish, &browser));
        let tested = counted.await?.test(&context.loaded.settings);
        let finished =
            context.decide_in_task(|login| login.conclude(&tested, &browser, goes_onward));
        finished.await.inspect(|_| tested.settled())
    };

    let finished = steps.await;
    call.context.count_login(&finished);
    let finished = finished?;
    if finished.devices_changed {
        call.context.verifier.wake_up();
    }

    let mut answer = json!(finished.accepted);
    if let Some(url) = &finished.accepted.url {
        answer["qr"] = json!(qr_code(url));
    }

    let reply = json_reply(200, &answer);
    let reply = match &finished.session {
        Some(session) => call.set_cookie(reply, SESSION, Some(session)),
        None => reply,
    };
    Ok(call.mark_as_enrolled(reply))
}

/// Runs after the reply, so timing does not reveal whether the user exists.
fn mail(call: &Call, AskMail { name, language }: AskMail) {
    let context = call.context.clone();
    tokio::spawn(async move {
        let asked = context.decide(|login| login.invite_by_mail(&name, language));
        if let Ok(true) = asked {
            context.verifier.post.send_replace(());
        }
    });
}

pub(super) fn may_use_a_phone(context: &Context) -> bool {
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
fn qr_code(url: &Secret) -> Option<Vec<String>> {
    let drawn = QrCode::new(&url.0)
        .ok()?
        .render()
        .dark_color('#')
        .light_color(' ')
        .build();
    Some(drawn.lines().map(str::to_owned).collect())
}
