//! Bodies and targets that differ from the signed ones.

use wire::signature::content_digest;

use super::cases::RequestSuite;
use super::draft::VectorRequestDraft;

pub(crate) fn content(c: &mut RequestSuite) {
    const D: &str = "content-digest";
    let set = |name: &'static str, value: &'static str| {
        move |d: &mut VectorRequestDraft| *d.message.header(name) = value.to_owned()
    };
    c.before_signing(
        "a plain-text body",
        "malformed",
        "must be application/json",
        set("content-type", "text/plain"),
    );
    c.before_signing(
        "a charset",
        "malformed",
        "must be application/json",
        set("content-type", "application/json; charset=utf-16"),
    );
    c.before_signing(
        "two content types",
        "malformed",
        "occurs more than once",
        |d| {
            d.message.add("content-type", "application/json");
        },
    );
    c.after_signing(
        "the content type taken away",
        "malformed",
        "must be application/json",
        |m| {
            m.remove("content-type");
        },
    );
    c.after_signing(
        "the digest taken away",
        "malformed",
        "`content-digest` is missing",
        |m| m.remove(D),
    );
    c.before_signing(
        "two lines of digest",
        "malformed",
        "occurs more than once",
        |d| {
            let copy = d.message.header(D).clone();
            d.message.add(D, &copy);
        },
    );
    c.before_signing(
        "two digests in one line",
        "malformed",
        "exactly one member",
        |d| {
            let copy = d.message.header(D).clone();
            d.message.header(D).push_str(&format!(", {copy}"));
        },
    );
    c.before_signing(
        "a digest by another hash",
        "malformed",
        "one sha-256 of 32 bytes",
        set(D, "sha-512=:AAAA:"),
    );
    c.before_signing(
        "a digest by MD5",
        "malformed",
        "one sha-256 of 32 bytes",
        set(D, "md5=:AAAA:"),
    );
    c.before_signing(
        "a digest of 3 bytes",
        "malformed",
        "one sha-256 of 32 bytes",
        set(D, "sha-256=:AAAA:"),
    );
    c.before_signing(
        "a digest in hex",
        "malformed",
        "expected `:`",
        set(D, "sha-256=00ff"),
    );
    c.before_signing(
        "a compressed body",
        "malformed",
        "`content-encoding` is not supported",
        |d| {
            d.message.add("content-encoding", "gzip");
        },
    );
    c.before_signing(
        "a digest of another body",
        "bad-signature",
        "not the SHA-256 of the body",
        |d| {
            *d.message.header(D) = content_digest(b"{}");
        },
    );
    c.after_signing(
        "another body",
        "bad-signature",
        "not the SHA-256 of the body",
        |m| {
            m.body = m.body.replace("5a", "5b");
        },
    );
    c.after_signing(
        "a space added to the body",
        "bad-signature",
        "not the SHA-256",
        |m| m.body.push(' '),
    );
    c.after_signing(
        "another body with its digest",
        "bad-signature",
        "does not fit",
        |m| {
            m.body = "{}".into();
            *m.header(D) = content_digest(b"{}");
        },
    );
}

pub(crate) fn target(c: &mut RequestSuite) {
    const A: &str = "dta-authority";
    let id = c.target.authority_id.clone();
    let must = format!("must be {}", &id[..4]);
    c.after_signing(
        "dta-authority taken away",
        "malformed",
        "`dta-authority` is missing",
        |m| m.remove(A),
    );
    c.before_signing(
        "dta-authority twice",
        "malformed",
        "occurs more than once",
        |d| {
            d.message.add(A, &"bb".repeat(32));
        },
    );
    c.before_signing("signed for another D-TA", "wrong-authority", &must, |d| {
        *d.message.header(A) = "bb".repeat(32);
    });
    c.before_signing(
        "dta-authority in upper case",
        "wrong-authority",
        &must,
        |d| {
            *d.message.header(A) = id.to_uppercase();
        },
    );
    c.before_signing("two ids in dta-authority", "wrong-authority", &must, |d| {
        *d.message.header(A) = format!("{id}, {}", "bb".repeat(32));
    });
    c.after_signing(
        "forwarded to the other D-TA under its id",
        "bad-signature",
        "does not fit",
        |m| {
            // Signed for bb..., then relabelled in transit.
            let mut draft = VectorRequestDraft::new(&id);
            *draft.message.header(A) = "bb".repeat(32);
            *m = draft.sign();
            *m.header(A) = id.clone();
        },
    );
    c.before_signing(
        "signed for another host",
        "bad-signature",
        "does not fit",
        |d| {
            d.authority = "other.example".into();
        },
    );
    c.before_signing(
        "signed for another port",
        "bad-signature",
        "does not fit",
        |d| {
            d.authority = "dta.example:8443".into();
        },
    );
    c.before_signing(
        "signed for a host in upper case",
        "bad-signature",
        "does not fit",
        |d| {
            d.authority = "DTA.example".into();
        },
    );
    c.before_signing(
        "a method in lower case",
        "malformed",
        "upper-case letters",
        |d| {
            d.message.method = "post".into();
        },
    );
    c.before_signing(
        "an absolute URI for a path",
        "malformed",
        "must be absolute",
        |d| {
            d.message.path = "https://dta.example/v1/client-shares".into();
        },
    );
    c.before_signing(
        "a fragment in the path",
        "malformed",
        "must be absolute",
        |d| {
            d.message.path.push_str("#x");
        },
    );
    c.before_signing(
        "a line feed in the path",
        "malformed",
        "must be absolute",
        |d| {
            d.message.path = "/v1/client-shares\n\"@query\": ?".into();
        },
    );
    c.before_signing("a space in the query", "malformed", "the query", |d| {
        d.message.query = Some("a b".into());
    });
    c.after_signing("another path", "bad-signature", "does not fit", |m| {
        m.path = "/v1/server-shares".into()
    });
    c.after_signing("another method", "bad-signature", "does not fit", |m| {
        m.method = "PUT".into()
    });
    c.after_signing("a query added", "bad-signature", "does not fit", |m| {
        m.query = Some("x=1".into())
    });
    c.after_signing(
        "a path written otherwise",
        "bad-signature",
        "does not fit",
        |m| {
            m.path = "/v1/client%2Dshares".into();
        },
    );
}
