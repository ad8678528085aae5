//! The endpoints for browsers: `/authorize`, `/logout`, and the PIN page's `/api`.

use base::sync::lock;
use login::api::{Code, Finish};
use login::{Refusal, Result, Secret};
use qrcode::QrCode;
use serde::Deserialize;
use serde_json::{Value, json};
use service::http::{Reply, json_reply, see_other};
use service::party::Network;

use super::call::{Call, MARK, SESSION};
use crate::link::{Part, refusal_reply};

/// The members of the calls that only the page makes.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Said {
    request: Option<String>,
    onward: String,
    logout: Option<String>,
    name: String,
    language: Option<String>,
}

pub(super) async fn answer(call: &Call, part: Part) -> Reply {
    let reply = match part {
        Part::Navigation => navigate(call),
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
    let (form, mut browser) = (call.query(), call.browser());
    // A frame learns nothing about a session, and cannot end one.
    if call
        .header("sec-fetch-dest")
        .is_some_and(|into| ["iframe", "frame", "embed", "object"].contains(&into))
    {
        browser.session = None;
    }
    match call.route() {
        // Browsers omit the cookies from a cross-site POST, but send them with the GET that follows.
        ("POST", path) => {
            let mut address = call.settings().page.url();
            address.set_path(path);
            address
                .query_pairs_mut()
                .extend_pairs(url::form_urlencoded::parse(&call.body));
            Ok(see_other(address.as_str()))
        }
        ("GET", "/logout") => Ok(see_other(
            &call
                .context
                .decide(|login| login.logout(&form, &browser))?
                .0,
        )),
        ("GET", _) => {
            let new_mark = browser.marks.is_empty().then(Secret::long);
            browser.marks.extend(new_mark.clone());
            let reply = see_other(
                &call
                    .context
                    .decide(|login| login.authorize(&form, &browser))?
                    .0,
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
        _ => Err(Refusal::Malformed.into()),
    }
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
    let (context, browser) = (&call.context, call.browser());
    let answer = match path {
        "/api/context" => page_context(call)?,
        "/api/invitation" => {
            let Code { code } = call.json()?;
            json!(context.decide(|login| login.invited(&code))?)
        }
        "/api/enrol" => json!(context.enrol(&call.json()?).await?),
        "/api/permit" => json!(context.permit(&call.json()?).await?),
        "/api/begin" => {
            let begin = call.json()?;
            json!(context.decide(|login| login.begin(begin, &browser))?)
        }
        "/api/finish" => return finish(call, call.json()?).await,
        "/api/onward" => {
            let Said { onward, .. } = call.json()?;
            let next = context.decide(|login| login.onward(&onward, &browser))?;
            json!({ "redirect": next })
        }
        "/api/sign-out" => {
            let Said { logout, .. } = call.json()?;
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
    let (Said { request, .. }, browser) = (call.json()?, call.browser());
    let (asked, account) = call.context.decide(|login| {
        Ok((
            request
                .map(|request| login.asked(&request, &browser))
                .transpose()?,
            login.account(&browser)?,
        ))
    })?;
    let config = &call.context.loaded.config;
    Ok(json!({
        "asked": asked,
        "account": account,
        "dtas": call.settings().master.dtas,
        "mail": !config.mail_command.is_empty(),
        "radius": config.app.iter().any(|app| app.radius),
        "verify_at": config.verify_at,
    }))
}

async fn finish(call: &Call, finish: Finish) -> Result<Reply> {
    let (context, browser) = (&call.context, call.browser());
    let steps = async {
        let counted = context.decide_in_task(|login| login.count(&finish, &browser));
        let tested = counted.await?.test(&context.loaded.settings);
        let finished = context.decide_in_task(|login| login.conclude(&tested, &browser));
        finished.await
    };
    let finished = steps.await;
    call.context.count_login(&finished);
    let finished = finished?;
    if finished.devices_changed {
        call.context.verifier.wake_up();
    }
    let mut answer = json!(finished.accepted);
    if let Some(code) = finished
        .accepted
        .url
        .and_then(|url| QrCode::new(&url.0).ok())
    {
        answer["qr"] = code
            .render()
            .dark_color('#')
            .light_color(' ')
            .build()
            .lines()
            .collect();
    }
    let reply = json_reply(200, &answer);
    Ok(match &finished.session {
        Some(session) => call.set_cookie(reply, SESSION, Some(session)),
        None => reply,
    })
}

/// Runs after the reply, so timing does not reveal whether the user exists.
fn mail(call: &Call, Said { name, language, .. }: Said) {
    let context = call.context.clone();
    let network = context
        .address
        .parse()
        .map(|address: std::net::IpAddr| Network::from(address).to_string());
    tokio::spawn(async move {
        let asked = context
            .decide(|login| login.invite_by_mail(&name, language, &network.unwrap_or_default()));
        if let Ok(true) = asked {
            context.verifier.post.send_replace(());
        }
    });
}
