//! Who gets a session, and which forms count in it. The issuer and the verifier are mocks that say what a test wants.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::{EncodingKey, Header};
use login::id_tokens::{Algorithm, IdTokenKey, IdTokenKeys};
use serde_json::{Value, json};
use tokio::net::UnixStream;

use super::*;

/// The cookie of a browser that the console has sent to the login.
const BEGUN: &str = "__Host-console-state=verifier";

/// The status and the body with which a mock answers every request.
type Canned = Arc<Mutex<(u16, String)>>;

struct Site {
    console: Console,
    key: EncodingKey,
    /// The issuer's discovery document, its keys and its tokens, in one object.
    document: Value,
    issuer: Canned,
    verifier: Canned,
    _directory: tempfile::TempDir,
}

impl Site {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("console.sock");
        let unix = UnixListener::bind(&socket).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let origin = format!("http://{}", tcp.local_addr().unwrap());
        let config = json!({ "listen": "127.0.0.1:0", "url": "https://console.example", "issuer": origin, "verifier_socket": socket });

        let pem = IdTokenKey::generate(Algorithm::Rs256);
        let keys = IdTokenKeys(vec![IdTokenKey::from_pem(pem.as_bytes()).unwrap()])
            .published()
            .keys;
        let member =
            json!({ "name": "hedy", "desk": { "group": "desk", "application": "console" } });
        Self {
            console: Console::new(&serde_json::from_value(config).unwrap()).unwrap(),
            key: EncodingKey::from_rsa_pem(pem.as_bytes()).unwrap(),
            document: json!({ "issuer": origin, "token_endpoint": origin, "jwks_uri": origin, "keys": keys, "access_token": "a" }),
            issuer: mock(String::new(), move || tcp.accept().unwrap().0),
            verifier: mock(member.to_string(), move || unix.accept().unwrap().0),
            _directory: directory,
        }
    }

    /// An ID token of hedy with `changes` to its claims, where `null` removes a claim.
    fn id_token(&self, changes: &Value) -> String {
        let mut claims = json!({
            "iss": self.document["issuer"], "aud": "console", "exp": now() + DAY, "auth_time": now(),
            "sub": "hedy", "preferred_username": "hedy", "dtas": [],
        });
        let members = claims.as_object_mut().unwrap();
        members.extend(changes.as_object().unwrap().clone());
        members.retain(|_, value| !value.is_null());

        let mut header = Header::new(jsonwebtoken::Algorithm::RS256);
        header.kid = self.document["keys"][0]["kid"].as_str().map(str::to_owned);
        jsonwebtoken::encode(&header, &claims, &self.key).unwrap()
    }

    /// Comes back from the login with `cookies`, and returns the cookie of the new session, if there is one.
    async fn come_back(&self, id_token: &str, cookies: &str) -> Result<Option<String>> {
        let mut document = self.document.clone();
        document["id_token"] = json!(id_token);
        lock(&self.issuer).1 = document.to_string();

        let reply = self
            .console
            .admit(&head_with(cookies), &Form::parse(b"code=c"), "state")
            .await?;
        let fields = reply.headers().get_all("set-cookie").iter();
        let mut set = fields.map(|field| field.to_str().unwrap().to_owned());
        Ok(set.find(|cookie| cookie.starts_with("__Host-console-session=")))
    }

    /// Signs `sub` in, in a browser that has `cookie` and wants the page `wanted`.
    async fn enter(&self, sub: &str, wanted: &str, cookie: &str) -> (String, Arc<Session>) {
        let cookies = format!(
            "{BEGUN}.{}; {cookie}",
            BASE64_URL_SAFE_NO_PAD.encode(wanted)
        );
        let id_token = self.id_token(&json!({ "sub": sub }));
        let set = self.come_back(&id_token, &cookies).await.unwrap().unwrap();
        let (cookie, rules) = set.split_once("; ").unwrap();
        assert_eq!(
            rules,
            "Path=/; HttpOnly; SameSite=Lax; Max-Age=86400; Secure"
        );
        (
            cookie.to_owned(),
            self.console.session_of(&head_with(cookie)).unwrap(),
        )
    }

    /// Hands `session` a form with `token`. Only hyper can make a body, so a mock sends the form as its answer.
    async fn send_form(&self, session: &Session, token: &str) -> Result<Form> {
        lock(&self.verifier).1 = format!("token={token}");
        let stream = UnixStream::connect(&self.console.verifier.socket)
            .await
            .unwrap();
        let read =
            server_support::http::exchange_with(stream, Request::default(), |reply| async move {
                Ok(session.form_in(reply.into_body()).await)
            });
        read.await.unwrap()
    }
}

fn mock<S: Read + Write>(body: String, accept: impl Fn() -> S + Send + 'static) -> Canned {
    let canned: Canned = Arc::new(Mutex::new((200, body)));
    let answer = Arc::clone(&canned);
    std::thread::spawn(move || {
        loop {
            let mut stream = BufReader::new(accept());
            let lines = (&mut stream).lines().map(|line| line.unwrap());
            let head = lines.take_while(|line| !line.is_empty());
            let length: usize = head
                .filter_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok())
                .sum();
            stream.read_exact(&mut vec![0; length]).unwrap();

            let (status, body) = lock(&answer).clone();
            let reply = format!(
                "HTTP/1.1 {status} Mock\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.get_mut().write_all(reply.as_bytes()).unwrap();
        }
    });
    canned
}

fn head_with(cookies: &str) -> Parts {
    let request = Request::get("/").header("cookie", cookies).body(());
    request.unwrap().into_parts().0
}

#[track_caller]
fn says<T>(outcome: Result<T>, text: &str) {
    let said = outcome.map(drop).unwrap_err().to_string();
    assert!(said.contains(text), "{said:?} lacks {text:?}");
}

#[tokio::test]
async fn a_session_needs_a_login_of_this_browser_a_valid_id_token_and_the_verifiers_consent() {
    let site = Site::new();
    let genuine = site.id_token(&json!({}));
    assert!(site.come_back(&genuine, BEGUN).await.unwrap().is_some());

    for cookie in ["__Host-console-other=verifier", "console-state=verifier"] {
        assert_eq!(site.come_back(&genuine, cookie).await.unwrap(), None);
    }

    for (changes, why) in [
        (json!({ "iss": "https://other.example" }), "InvalidIssuer"),
        (json!({ "aud": "shop" }), "InvalidAudience"),
        (json!({ "exp": now() - DAY }), "ExpiredSignature"),
        (json!({ "iss": null }), "claim: iss"),
        (json!({ "aud": null }), "claim: aud"),
        (json!({ "exp": null }), "claim: exp"),
        (
            json!({ "auth_time": now() - SESSION_LIFE }),
            "clock is behind",
        ),
    ] {
        says(site.come_back(&site.id_token(&changes), BEGUN).await, why);
    }

    let other = site.id_token(&json!({ "sub": "ada" }));
    let (signed, _) = other.rsplit_once('.').unwrap();
    let (_, signature) = genuine.rsplit_once('.').unwrap();
    says(
        site.come_back(&format!("{signed}.{signature}"), BEGUN)
            .await,
        "InvalidSignature",
    );

    *lock(&site.verifier) = (403, "only for members".to_owned());
    says(site.come_back(&genuine, BEGUN).await, "only for members");
    assert_eq!(lock(&site.console.sessions).len(), 1);
}

#[tokio::test]
async fn a_login_leads_only_to_a_page_of_the_console() {
    let site = Site::new();
    for (wanted, reached) in [
        ("/users?q=kim", "/users?q=kim"),
        ("https://other.example/", "/"),
        ("//other.example/", "/"),
        ("/\\other.example/", "/"),
        ("/\t/other.example/", "/"),
    ] {
        let (_, session) = site.enter("hedy", wanted, "").await;
        assert_eq!(session.entered.wanted, reached);
    }
}

#[tokio::test]
async fn a_form_counts_only_for_the_member_and_the_browser_that_it_was_shown_to() {
    let site = Site::new();
    let (cookie, first) = site.enter("hedy", "/", "").await;
    let (_, next) = site.enter("hedy", "/", &cookie).await;
    let (_, other_member) = site.enter("ada", "/", &cookie).await;
    let (_, other_browser) = site.enter("hedy", "/", "").await;
    let token = first.token.0.as_str();

    let form = site.send_form(&next, token).await.unwrap();
    assert!(first.has_shown(&form) && !next.has_shown(&form));
    for (session, token) in [
        (&other_member, token),
        (&other_browser, token),
        (&first, ""),
    ] {
        says(site.send_form(session, token).await, "or from another site");
    }
}

#[tokio::test]
async fn a_waiting_order_needs_its_own_ticket_once_and_a_login_that_was_for_its_review() {
    let site = Site::new();
    let (cookie, session) = site.enter("hedy", "/", "").await;
    let keep = || {
        session.keep(Asked::Remind, Form::default());
        let waiting = lock(&session.waiting).clone().unwrap();
        Form::parse(format!("ticket={}", waiting.ticket.0).as_bytes())
    };

    let replaced = keep();
    keep();
    assert!(session.order_by(REVIEW, &replaced).is_none());

    for (sub, wanted, is_kept) in [
        ("hedy", REVIEW, true),
        ("hedy", "/", false),
        ("ada", REVIEW, false),
    ] {
        let ticket = keep();
        let (_, next) = site.enter(sub, wanted, &cookie).await;
        assert_eq!(
            next.order_by(REVIEW, &ticket).is_some(),
            is_kept,
            "{sub} {wanted}"
        );
        assert!(next.order_by(REVIEW, &ticket).is_none());
    }
}
