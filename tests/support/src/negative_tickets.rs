//! Builds the suite's tickets for any D-TA: the one in the vectors, or a live one in `tests/system`.

use base64::Engine as _;
use base64::engine::general_purpose::{URL_SAFE, URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use wire::keys::SigningKey;

pub const NOW: u64 = 1_795_200_000;
pub const ID: &str = "aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00";
/// RFC 9421 appendix B.1.4, `test-key-ed25519`.
pub const KEY: &str = "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIJ+DYvh6SEqVTm50DFtMDoQikTmiCqirVv9mWG9qfSnF
-----END PRIVATE KEY-----
";
/// RFC 9421 appendix B.1.3, `test-key-ecc-p256`: registered for the same customer.
pub const P256: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEqIVYZVLCrPZHGHjP17CTW0/+D9Lf
w0EkjqF7xB4FivAxzic30tMM4GF+hR6Dxh71Z50VGGdldkkDXZCnTNnoXQ==
-----END PUBLIC KEY-----
";
pub const HEADER: &str = r#"{"alg":"EdDSA","kid":"NFcWBst6DXG-N35nHdzMri","typ":"dta-ticket+jwt"}"#;

/// The claims of a good ticket for a client share at this D-TA.
pub fn claims(authority_id: &str) -> String {
    format!(
        r#"{{"aud":"{authority_id}","cnf":{{"jkt":"giQqigT_IKcuzHl0FVJ3k5ts3_TWNAxvsC08UZsfcM8"}},"exp":1795200120,"iss":"acme","jti":"BwcHBwcHBwcHBwcHBwcHBw","op":"client-share","sub":"{}"}}"#,
        "5a".repeat(32)
    )
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TicketCase {
    pub name: String,
    pub expect: String,
    /// A substring of the expected detail.
    pub detail: String,
    pub request: VectorTicketRequest,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VectorTicketRequest {
    pub path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    pub headers: Vec<(String, String)>,
}

impl VectorTicketRequest {
    pub fn with(ticket: &str) -> VectorTicketRequest {
        let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        VectorTicketRequest {
            path: "/v1/client-shares".into(),
            query: None,
            headers: vec![
                field("authorization", &format!("DTA-Ticket {ticket}")),
                field("content-type", "application/json"),
            ],
        }
    }

    fn authorization(&mut self, change: impl FnOnce(&str) -> String) {
        self.headers[0].1 = change(&self.headers[0].1);
    }
}

/// Signs a ticket with any header and claims.
pub fn sign(header: &str, claims: &str) -> String {
    let part = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let signed = format!("{}.{}", part(header), part(claims));
    let signature = SigningKey::from_pem(KEY)
        .unwrap()
        .sign(signed.as_bytes())
        .unwrap();
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

struct TicketSuite {
    authority_id: String,
    claims: String,
    cases: Vec<TicketCase>,
}

impl TicketSuite {
    fn add(&mut self, name: &str, expect: &str, detail: &str, request: VectorTicketRequest) {
        self.cases.push(TicketCase {
            name: name.into(),
            expect: expect.into(),
            detail: detail.into(),
            request,
        });
    }

    /// Changes the header before signing.
    fn header(&mut self, name: &str, expect: &str, detail: &str, from: &str, to: &str) {
        assert!(HEADER.contains(from), "{from}");
        let ticket = sign(&HEADER.replacen(from, to, 1), &self.claims);
        self.add(name, expect, detail, VectorTicketRequest::with(&ticket));
    }

    /// Changes the claims before signing.
    fn claims(&mut self, name: &str, expect: &str, detail: &str, from: &str, to: &str) {
        assert!(self.claims.contains(from), "{from}");
        let ticket = sign(HEADER, &self.claims.replacen(from, to, 1));
        self.add(name, expect, detail, VectorTicketRequest::with(&ticket));
    }

    /// Changes the request after signing.
    fn request(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&mut VectorTicketRequest),
    ) {
        let mut message = VectorTicketRequest::with(&sign(HEADER, &self.claims));
        change(&mut message);
        self.add(name, expect, detail, message);
    }

    /// Changes the ticket's text after signing.
    fn text(
        &mut self,
        name: &str,
        expect: &str,
        detail: &str,
        change: impl FnOnce(&str) -> String,
    ) {
        self.request(name, expect, detail, |message| {
            message.authorization(change)
        });
    }
}

const MALFORMED: &str = "malformed";

/// The whole suite, made for this D-TA.
pub fn cases(authority_id: &str) -> Vec<TicketCase> {
    let mut cases = TicketSuite {
        authority_id: authority_id.into(),
        claims: claims(authority_id),
        cases: Vec::new(),
    };
    headers(&mut cases);
    claim_sets(&mut cases);
    encodings(&mut cases);
    fields(&mut cases);
    cases.cases
}

fn headers(c: &mut TicketSuite) {
    let kid = r#""kid""#;
    for (name, value) in [
        ("jwk", r#"{"kty":"OKP","crv":"Ed25519","x":"AA"}"#),
        ("jku", r#""https://evil.example/keys""#),
        ("x5u", r#""https://evil.example/chain""#),
        ("x5c", r#"["AA"]"#),
        ("crit", r#"["exp"]"#),
        ("b64", "false"),
    ] {
        let detail = format!("the ticket's header: field `{name}`: is unknown here");
        let to = format!("\"{name}\":{value},{kid}");
        c.header(
            &format!("a header with {name}"),
            MALFORMED,
            &detail,
            kid,
            &to,
        );
    }
    let unknown = "expected \"EdDSA\" or \"ES256\"";
    for alg in ["none", "None", "HS256", "RS256", "eddsa", "Ed448", ""] {
        let name = format!("algorithm {alg:?}");
        c.header(&name, MALFORMED, unknown, "EdDSA", alg);
    }
    let other = "`alg` must be \"EdDSA\", that of this key";
    c.header(
        "another algorithm than the key's",
        "bad-signature",
        other,
        "EdDSA",
        "ES256",
    );
    c.header(
        "no type",
        MALFORMED,
        "field `typ`: is missing",
        r#","typ":"dta-ticket+jwt""#,
        "",
    );
    for typ in [
        "JWT",
        "at+jwt",
        "application/dta-ticket+jwt",
        "DTA-ticket+jwt",
    ] {
        let name = format!("type {typ}");
        c.header(
            &name,
            MALFORMED,
            "field `typ`: expected \"dta-ticket+jwt\"",
            "dta-ticket+jwt",
            typ,
        );
    }
    let keyid = "NFcWBst6DXG-N35nHdzMri";
    c.header(
        "no key id",
        MALFORMED,
        "field `kid`: is missing",
        &format!("\"kid\":\"{keyid}\","),
        "",
    );
    c.header(
        "an empty key id",
        MALFORMED,
        "field `kid`: expected 1 to 64 characters",
        keyid,
        "",
    );
    let nobody = "is registered here";
    c.header(
        "an unknown key",
        "unknown-key",
        nobody,
        keyid,
        "AAAAAAAAAAAAAAAAAAAAAA",
    );
    let twice = r#""alg":"none","alg":"EdDSA""#;
    c.header(
        "two algorithms",
        MALFORMED,
        "member \"alg\" occurs twice",
        r#""alg":"EdDSA""#,
        twice,
    );
    let array = VectorTicketRequest::with(&sign(&format!("[{HEADER}]"), &c.claims));
    c.add(
        "a header that is an array",
        MALFORMED,
        "expected a JSON object",
        array,
    );
}

fn claim_sets(c: &mut TicketSuite) {
    let id = c.authority_id.clone();
    let must = format!("`aud` must be {}", &id[..4]);
    let aud = |id: &str| format!("\"aud\":\"{id}\"");
    let other = id.replacen(&id[..4], "ab00", 1);
    c.claims(
        "another D-TA",
        "wrong-authority",
        &must,
        &aud(&id),
        &aud(&other),
    );
    let list = (aud(&id), format!("\"aud\":[\"{id}\"]"));
    c.claims(
        "a list of D-TAs",
        MALFORMED,
        "field `aud`: expected a string",
        &list.0,
        &list.1,
    );
    c.claims(
        "another customer's key",
        "unknown-key",
        "of \"zeta\"",
        "acme",
        "zeta",
    );
    c.claims(
        "no issuer",
        MALFORMED,
        "field `iss`: is missing",
        r#""iss":"acme","#,
        "",
    );
    c.claims(
        "an empty issuer",
        MALFORMED,
        "field `iss`: expected 1 to 64",
        "acme",
        "",
    );
    c.claims(
        "an unknown operation",
        MALFORMED,
        "expected an operation",
        "client-share",
        "server-share",
    );
    let op = r#""op":"client-share""#;
    let last = r#""last":"2026-11-21","#;
    let permit = r#""op":"time-permit""#;
    c.claims(
        "permits without a last day",
        MALFORMED,
        "field `last`: is missing",
        op,
        permit,
    );
    let to = format!("{last}{op}");
    c.claims(
        "a client share with a last day",
        MALFORMED,
        "field `last`: is for `time-permit` only",
        op,
        &to,
    );
    for (name, day) in [
        ("a last day that is none", r#""2026-02-30""#),
        ("a last day by its number", "20778"),
    ] {
        let to = format!("\"last\":{day},{permit}");
        c.claims(name, MALFORMED, "field `last`: expected", op, &to);
    }
    c.claims(
        "a short identity",
        MALFORMED,
        "field `sub`: expected 64",
        "5a5a5a5a",
        "5a5a5a",
    );
    c.claims(
        "expired",
        "expired",
        "`exp` was 1795199994",
        "1795200120",
        "1795199994",
    );
    let far = "more than 300 seconds from now";
    c.claims(
        "for ten minutes",
        "too-early",
        far,
        "1795200120",
        "1795200600",
    );
    c.claims(
        "for ever",
        "too-early",
        far,
        "1795200120",
        "18446744073709551615",
    );
    for (name, exp) in [
        ("a fraction of a second", "1795200120.5"),
        ("text for a time", "\"1795200120\""),
        ("a time before 1970", "-1"),
        ("a time beyond all integers", "1e30"),
        ("no time at all", "null"),
    ] {
        c.claims(
            name,
            MALFORMED,
            "field `exp`: expected whole seconds",
            "1795200120",
            exp,
        );
    }
    c.claims(
        "without end",
        MALFORMED,
        "field `exp`: is missing",
        r#""exp":1795200120,"#,
        "",
    );
    let jti = "BwcHBwcHBwcHBwcHBwcHBw";
    c.claims(
        "no id",
        MALFORMED,
        "field `jti`: is missing",
        &format!("\"jti\":\"{jti}\","),
        "",
    );
    c.claims(
        "a short id",
        MALFORMED,
        "field `jti`: expected 16 to 64",
        jti,
        "BwcHBwcHBwcHBwc",
    );
    c.claims(
        "an id of other characters",
        MALFORMED,
        "field `jti`: expected",
        jti,
        "BwcHBwcHBwcHBwcH\\n",
    );
    let cnf = r#""cnf":{"jkt":"giQqigT_IKcuzHl0FVJ3k5ts3_TWNAxvsC08UZsfcM8"},"#;
    c.claims(
        "no recipient",
        MALFORMED,
        "field `cnf`: is missing",
        cnf,
        "",
    );
    c.claims(
        "a recipient that is text",
        MALFORMED,
        "field `cnf`: expected an object",
        cnf,
        "\"cnf\":\"\",",
    );
    let key = r#"{"jwk":{},"jkt""#;
    c.claims(
        "a key beside the thumbprint",
        MALFORMED,
        "field `jwk`: is unknown",
        r#"{"jkt""#,
        key,
    );
    let two = r#"{"jkt":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA","jkt""#;
    c.claims(
        "two thumbprints",
        MALFORMED,
        "member \"jkt\" occurs twice",
        r#"{"jkt""#,
        two,
    );
    c.claims(
        "a short thumbprint",
        MALFORMED,
        "expected a thumbprint of 43",
        "fcM8",
        "",
    );
    let loose = "expected a thumbprint of 43";
    c.claims(
        "a thumbprint with loose bits",
        MALFORMED,
        loose,
        "fcM8",
        "fcM9",
    );
    let nbf = r#"{"nbf":1795300000,"#;
    c.claims(
        "a claim beside the known",
        MALFORMED,
        "field `nbf`: is unknown here",
        "{",
        nbf,
    );
    let aud = format!("{{\"aud\":\"{}\",", "ab00".repeat(16));
    c.claims(
        "two audiences",
        MALFORMED,
        "member \"aud\" occurs twice",
        "{",
        &aud,
    );
}

fn encodings(c: &mut TicketSuite) {
    let claims = c.claims.clone();
    let three = "a ticket has three parts";
    c.text("two parts", MALFORMED, three, |t| {
        t.rsplit_once('.').unwrap().0.into()
    });
    c.text("four parts", MALFORMED, three, |t| format!("{t}.AAAA"));
    c.text("five parts, as if encrypted", MALFORMED, three, |t| {
        format!("{t}.AAAA.AAAA")
    });
    let signature = "the ticket's signature is not base64url";
    c.text("padded", MALFORMED, signature, |t| format!("{t}=="));
    c.text("loose bits at the end", MALFORMED, signature, |t| {
        let (rest, last) = t.split_at(t.len() - 1);
        let next = char::from(last.as_bytes()[0] + 1);
        format!("{rest}{next}")
    });
    c.text("plain base64", MALFORMED, "is not base64url", |t| {
        let (scheme, ticket) = t.split_once(' ').unwrap();
        let mut parts: Vec<_> = ticket.split('.').map(str::to_owned).collect();
        parts[2] = URL_SAFE
            .encode(URL_SAFE_NO_PAD.decode(&parts[2]).unwrap())
            .replace('_', "/")
            .replace('-', "+");
        format!("{scheme} {}", parts.join("."))
    });
    let fits = "the ticket's signature does not fit";
    c.text("no signature", "bad-signature", fits, |t| {
        format!("{}.", t.rsplit_once('.').unwrap().0)
    });
    c.text("another signature", "bad-signature", fits, |t| {
        let other = sign(HEADER, &claims.replacen("\"sub\":\"5a", "\"sub\":\"5b", 1));
        let own = t.rsplit_once('.').unwrap().0;
        format!("{own}.{}", other.rsplit_once('.').unwrap().1)
    });
    c.text(
        "other claims under the signature",
        "bad-signature",
        fits,
        |t| {
            let signature = t.rsplit_once('.').unwrap().1;
            let other = sign(HEADER, &claims.replacen("\"sub\":\"5a", "\"sub\":\"5b", 1));
            format!(
                "DTA-Ticket {}.{signature}",
                other.rsplit_once('.').unwrap().0
            )
        },
    );
    c.text("a signature cut short", "bad-signature", fits, |t| {
        t[..t.len() - 6].into()
    });
}

fn fields(c: &mut TicketSuite) {
    let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    c.request(
        "no ticket",
        "unsigned",
        "expected `authorization: DTA-Ticket `",
        |m| {
            m.headers.remove(0);
        },
    );
    let shape = "expected `authorization: DTA-Ticket `";
    c.text("another scheme", "unsigned", shape, |t| {
        t.replace("DTA-Ticket", "Bearer")
    });
    c.text("two spaces", MALFORMED, "is not base64url", |t| {
        t.replace(' ', "  ")
    });
    c.text("the scheme alone", MALFORMED, shape, |_| {
        "DTA-Ticket".into()
    });
    c.text(
        "a ticket that never ends",
        MALFORMED,
        "is longer than 1024 bytes",
        |t| t.repeat(3),
    );
    c.request(
        "two tickets",
        MALFORMED,
        "`authorization` occurs more than once",
        |m| {
            m.headers.push(m.headers[0].clone());
        },
    );
    let both = "a request has a signature or a ticket, not both";
    for name in ["signature", "signature-input"] {
        c.request(&format!("a ticket and {name}"), MALFORMED, both, |m| {
            m.headers.push(header(name, "dta=:AAAA:"));
        });
    }
    c.request(
        "a query",
        MALFORMED,
        "a request with a ticket has no query",
        |m| {
            m.query = Some("key=k2".into());
        },
    );
    c.request("an empty query", MALFORMED, "has no query", |m| {
        m.query = Some(String::new())
    });
    c.request(
        "no content type",
        MALFORMED,
        "`content-type` must be",
        |m| {
            m.headers.pop();
        },
    );
    c.request(
        "the content type of a form",
        MALFORMED,
        "`content-type` must be",
        |m| {
            m.headers[1].1 = "text/plain".into();
        },
    );
    c.request(
        "an encoded body",
        MALFORMED,
        "`content-encoding` is not supported",
        |m| {
            m.headers.push(header("content-encoding", "gzip"));
        },
    );
    c.text(
        "a folded line",
        MALFORMED,
        "visible ASCII on one line",
        |t| t.replace('.', "\r\n ."),
    );
    c.request(
        "a relative path",
        MALFORMED,
        "the path must be absolute",
        |m| {
            m.path = "v1/client-shares".into();
        },
    );
}
