//! Who gets a session, and which forms count in it. The issuer and the verifier are mocks that say what a test wants.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jsonwebtoken::{EncodingKey, Header};
use login::id_tokens::{IdTokenKey, IdTokenKeys, JwtAlgorithm};
use serde_json::{Value, json};
use tokio::net::UnixStream;

use super::*;

/// The cookie of a browser that the console has sent to the login.
const STATE_COOKIE: &str = "__Host-console-state=verifier";

/// The status and the body with which a mock answers every request.
type CannedReply = Arc<Mutex<(u16, String)>>;

struct ConsoleFixture {
    console: ConsoleServer,
    key: EncodingKey,
    /// The issuer's discovery document, its keys and its tokens, in one object.
    document: Value,
    issuer: CannedReply,
    verifier: CannedReply,
    _directory: tempfile::TempDir,
}

impl ConsoleFixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("console.sock");
        let unix = UnixListener::bind(&socket).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let origin = format!("http://{}", tcp.local_addr().unwrap());
        let config = json!({ "listen": "127.0.0.1:0", "url": "https://console.example", "issuer": origin, "verifier_socket": socket });

        let pem = IdTokenKey::generate(JwtAlgorithm::Rs256);
        let keys = IdTokenKeys(vec![IdTokenKey::from_pem(pem.as_bytes()).unwrap()])
            .jwks()
            .keys;
        let member = json!({
            "name": "hedy",
            "desk": { "group": "desk", "application": "console" },
            "administers": false,
            "apps": {},
            "sends_email": true,
        });
        Self {
            console: ConsoleServer::new(&serde_json::from_value(config).unwrap()).unwrap(),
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
            .complete_sign_in(&head_with(cookies), &FormParams::parse(b"code=c"), "state")
            .await?;
        let fields = reply.headers().get_all("set-cookie").iter();
        let mut set = fields.map(|field| field.to_str().unwrap().to_owned());
        Ok(set.find(|cookie| cookie.starts_with("__Host-console-session=")))
    }

    /// Signs `sub` in, in a browser that has `cookie` and wants the page `return_path`.
    async fn enter(
        &self,
        sub: &str,
        return_path: &str,
        cookie: &str,
    ) -> (String, Arc<ConsoleSession>) {
        let cookies = format!(
            "{STATE_COOKIE}.{}; {cookie}",
            BASE64_URL_SAFE_NO_PAD.encode(return_path)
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
            self.console.find_session(&head_with(cookie)).unwrap(),
        )
    }

    /// Hands `session` a form with `token`. Only hyper can make a body, so a mock sends the form as its answer.
    async fn send_form(&self, session: &ConsoleSession, token: &str) -> Result<SubmittedForm> {
        lock(&self.verifier).1 = format!("token={token}");
        let stream = UnixStream::connect(&self.console.verifier.socket)
            .await
            .unwrap();
        let read =
            server_support::http::exchange_with(stream, Request::default(), |reply| async move {
                Ok(session.read_form("/", reply.into_body()).await)
            });
        read.await.unwrap()
    }
}

fn mock<S: Read + Write>(body: String, accept: impl Fn() -> S + Send + 'static) -> CannedReply {
    let canned: CannedReply = Arc::new(Mutex::new((200, body)));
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
fn assert_error_contains<T>(outcome: Result<T>, text: &str) {
    let message = outcome.map(drop).unwrap_err().to_string();
    assert!(message.contains(text), "{message:?} lacks {text:?}");
}

#[tokio::test]
async fn a_session_needs_a_login_of_this_browser_a_valid_id_token_and_the_verifiers_consent() {
    let fixture = ConsoleFixture::new();
    let genuine = fixture.id_token(&json!({}));
    assert!(
        fixture
            .come_back(&genuine, STATE_COOKIE)
            .await
            .unwrap()
            .is_some()
    );

    for cookie in ["__Host-console-other=verifier", "console-state=verifier"] {
        assert_eq!(fixture.come_back(&genuine, cookie).await.unwrap(), None);
    }

    for (changes, why) in [
        (json!({ "iss": "https://other.example" }), "InvalidIssuer"),
        (json!({ "aud": "shop" }), "InvalidAudience"),
        (json!({ "exp": now() - DAY }), "ExpiredSignature"),
        (json!({ "iss": null }), "claim: iss"),
        (json!({ "aud": null }), "claim: aud"),
        (json!({ "exp": null }), "claim: exp"),
        (
            json!({ "auth_time": now() - CONSOLE_SESSION_LIFETIME }),
            "clock is behind",
        ),
    ] {
        assert_error_contains(
            fixture
                .come_back(&fixture.id_token(&changes), STATE_COOKIE)
                .await,
            why,
        );
    }

    let other = fixture.id_token(&json!({ "sub": "ada" }));
    let (signed, _) = other.rsplit_once('.').unwrap();
    let (_, signature) = genuine.rsplit_once('.').unwrap();
    assert_error_contains(
        fixture
            .come_back(&format!("{signed}.{signature}"), STATE_COOKIE)
            .await,
        "InvalidSignature",
    );

    *lock(&fixture.verifier) = (403, "only for members".to_owned());
    assert_error_contains(
        fixture.come_back(&genuine, STATE_COOKIE).await,
        "only for members",
    );
    assert_eq!(lock(&fixture.console.sessions).len(), 1);
}

#[tokio::test]
async fn a_login_leads_only_to_a_page_of_the_console() {
    let fixture = ConsoleFixture::new();
    for (return_path, reached) in [
        ("/users?q=kim", "/users?q=kim"),
        ("https://other.example/", "/"),
        ("//other.example/", "/"),
        ("/\\other.example/", "/"),
        ("/\t/other.example/", "/"),
    ] {
        let (_, session) = fixture.enter("hedy", return_path, "").await;
        assert_eq!(session.sign_in.return_path, reached);
    }
}

#[tokio::test]
async fn a_form_counts_only_for_the_member_and_the_browser_that_it_was_shown_to() {
    let fixture = ConsoleFixture::new();
    let (cookie, first) = fixture.enter("hedy", "/", "").await;
    let (_, next) = fixture.enter("hedy", "/", &cookie).await;
    let (_, other_member) = fixture.enter("ada", "/", &cookie).await;
    let (_, other_browser) = fixture.enter("hedy", "/", "").await;
    let token = first.csrf_token.0.as_str();

    let form = fixture.send_form(&next, token).await.unwrap();
    assert!(first.has_shown(&form) && !next.has_shown(&form));
    for (session, token) in [
        (&other_member, token),
        (&other_browser, token),
        (&first, ""),
    ] {
        assert_error_contains(
            fixture.send_form(session, token).await,
            "or from another website",
        );
    }
}

#[tokio::test]
async fn each_waiting_command_needs_its_own_ticket_and_the_member_who_sent_it() {
    let fixture = ConsoleFixture::new();
    let (cookie, session) = fixture.enter("hedy", "/", "").await;
    let hold = |form: &str| {
        let sent = SubmittedForm::parse("/remind", form.as_bytes());
        let wanted = session.forms.action_of("/remind", &sent).unwrap();
        session.forms.hold(wanted).0.clone()
    };
    let [first, again, second] = ["once=1", "once=1", "once=2"].map(hold);
    assert!(first == again && first != second);

    let is_waiting = |session: &ConsoleSession, ticket: &str| {
        let click = SubmittedForm::parse(REVIEW_PATH, format!("ticket={ticket}").as_bytes());
        session.forms.action_of(REVIEW_PATH, &click).is_some()
    };
    for (sub, cookie, is_kept) in [
        ("hedy", &*cookie, true),
        ("hedy", "", false),
        ("ada", &*cookie, false),
    ] {
        let (_, next) = fixture.enter(sub, "/", cookie).await;
        assert_eq!(is_waiting(&next, &first), is_kept, "{sub} {cookie}");
    }

    session.forms.cancel(&first);
    assert_eq!(
        [&*first, &*second, "", "other"].map(|ticket| is_waiting(&session, ticket)),
        [false, true, false, false]
    );
}
