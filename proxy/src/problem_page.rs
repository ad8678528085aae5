//! The help page for each problem type, served at `/problems/NAME` and collected in `docs/reference/problems.md`.
//!
//! The text, HTML and Markdown forms come from one table, so they cannot disagree. A page explains what happened, what
//! to do, and the problem's extension members. It is the same for everybody and contains nothing about the refused
//! request.

use base::html::escape;

use wire::problem::ProblemType;

/// The help text for a problem type.
#[derive(Clone, Copy, Debug)]
struct ProblemExplanation {
    /// What happened.
    means: &'static str,
    /// What to do, with the most likely fix first.
    fixes: &'static [&'static str],
    /// The name and description of each extension member.
    members: &'static [(&'static str, &'static str)],
}

const RETRY_AFTER: (&str, &str) = (
    "retry_after",
    "the number of seconds to wait, as in the Retry-After header",
);

/// The content of a type's page.
const fn explanation(kind: ProblemType) -> ProblemExplanation {
    let (means, fixes, members): (_, &[&str], &[(&str, &str)]) = match kind {
        ProblemType::Sealed => (
            "The authority cannot issue anything because it is sealed. Either it has not been unlocked since it \
                 started, or it has been locked again.",
            &[
                "Wait, then retry with a new signature.",
                "If the problem persists, contact the D-TA's operators. For them, `dta status` reports `sealed`, \
                 and `dta unlock --remote-holders` asks the holders to unlock it.",
            ],
            &[RETRY_AFTER],
        ),
        ProblemType::HsmUnavailable => (
            "The HSM does not respond, or does not have the right key. Issuing does not need the HSM, so this \
                 problem affects operators' commands.",
            &[
                "Operators: check the `dta hsm` process, its token and its PIN file, then run the command again.",
            ],
            &[],
        ),
        ProblemType::AuditUnavailable => (
            "The D-TA cannot write or sign its audit log, or its clock is wrong. It issues nothing that it cannot log.",
            &[
                "Retry later with a new signature.",
                "Operators: check the disk that holds `audit/`, the HSM and the clock. `dta status` shows which one is at fault.",
            ],
            &[RETRY_AFTER],
        ),
        ProblemType::Overloaded => (
            "The D-TA is too busy to handle the request. It issued nothing and changed nothing.",
            &[
                "Wait for the time in Retry-After, then retry with a new signature. Send fewer requests at once.",
            ],
            &[RETRY_AFTER],
        ),
        ProblemType::AuthorityUnavailable => (
            "The proxy cannot reach its authority, or the authority did not answer within 15 seconds. The \
                 request may or may not have been carried out. It is safe to retry.",
            &[
                "Wait for the time in Retry-After, then retry with a new signature.",
                "Operators: check that `dta authority` is running, and that the proxy's `authority_socket` or \
                     `authority_address` points to it.",
            ],
            &[RETRY_AFTER],
        ),
        ProblemType::Internal => (
            "The D-TA had an internal error. Its log has more details than the reply.",
            &[
                "Retry with a new signature. If the error happens again, report it to the operators, with the \
                     time of the request.",
            ],
            &[],
        ),
        ProblemType::Malformed => (
            "The request's body, query, a header or the signature is not in the documented format. The detail \
                 names the field or parameter, and says what was expected.",
            &[
                "Check the part named in the detail against docs/specification/api.md or /v1/openapi.json.",
                "Remove any unknown, duplicate or null members. They also make a request malformed.",
            ],
            &[],
        ),
        ProblemType::TooLarge => (
            "The body exceeds this endpoint's size limit, or asks for more than the D-TA serves in one request. \
                 The detail gives the limit.",
            &["Ask for fewer identities or fewer days per request."],
            &[],
        ),
        ProblemType::NotFound => (
            "The path does not exist, or the request refers to something that does not exist, such as a revocation to lift.",
            &[
                "Check that the path matches docs/specification/api.md exactly, with `/v1` in lower case and no slash at the end.",
                "Check that the item exists. `GET /v1/revocations` lists your revocations.",
            ],
            &[],
        ),
        ProblemType::MethodNotAllowed => (
            "The path exists, but requires another method.",
            &["Use a method listed in `allow`."],
            &[(
                "allow",
                "the methods that this path supports, as in the Allow header",
            )],
        ),
        ProblemType::Conflict => (
            "The request conflicts with the D-TA's current state. Nothing was changed.",
            &[
                "Read the detail, check the current state, and resolve the conflict before you retry.",
                "If you have reached the limit on revocations, lift the revocations of identities that are no longer enrolled anywhere.",
                "In a key split, `check` identifies the check that failed, and `member` identifies the D-TA that \
                 failed it. docs/specification/split.md lists the checks.",
            ],
            &[],
        ),
        ProblemType::Unsigned => (
            "The request has no signature and no ticket. This endpoint requires one of them.",
            &[
                "Sign the request as described under \"Signing a request\" in docs/specification/api.md. Both \
                     `Signature-Input` and `Signature` must reach the D-TA. A device sends its ticket as \
                     `Authorization: DTA-Ticket TICKET`.",
            ],
            &[],
        ),
        ProblemType::BadSignature => (
            "Signature verification failed. The signature, its `alg` or the body's digest does not match the \
                 request that the D-TA received.",
            &[
                "Compare `signature_base` byte by byte with the base that you signed. The first difference shows the mistake.",
                "Check `@authority` first. It must be the D-TA's public name, followed by the port unless that is 443.",
                "If the bases are equal, check that you sign with the private key that belongs to `keyid`. A \
                     P-256 signature must be raw r || s (64 bytes), not DER.",
                "If the detail mentions the digest, the body changed after you signed it.",
            ],
            &[(
                "signature_base",
                "the signature base that the D-TA built from the request, if there is one",
            )],
        ),
        ProblemType::InsufficientCoverage => (
            "The signature does not cover exactly the required components, or does not have exactly the required parameters.",
            &[
                "Include each component and parameter listed in the detail exactly once, and no others.",
            ],
            &[],
        ),
        ProblemType::WrongAuthority => (
            "The request was signed for another D-TA.",
            &[
                "Set `dta-authority` to this D-TA's authority id, or send the request to the D-TA that you signed it for.",
                "Sign a separate request for each D-TA. Never send the same request to two of them.",
            ],
            &[],
        ),
        ProblemType::Expired => (
            "The request arrived more than 5 seconds after its `expires` time.",
            &[
                "Retry with a new signature. If the problem happens again, your clock is behind: correct it.",
            ],
            &[],
        ),
        ProblemType::TooEarly => (
            "The request's `created` time is more than 5 seconds ahead of the D-TA's clock.",
            &[
                "Your clock is ahead: correct it. `GET /v1/authority` returns the D-TA's clock in `time`.",
            ],
            &[],
        ),
        ProblemType::Replayed => (
            "The nonce was already used with this key, or the ticket was already used for a different request. \
                 The D-TA issued nothing for this request.",
            &[
                "Sign every request, including every retry, with a new nonce of 16 random bytes.",
                "A ticket is valid for one request. Repeat that request byte for byte, or get a new ticket.",
            ],
            &[],
        ),
        ProblemType::UnknownKey => (
            "No customer has a live signing key with this `keyid`. The key was never registered at this D-TA, \
                 has been revoked, is not valid yet, or has expired.",
            &[
                "Check the `keyid`. It is the first 22 characters of the base64url-encoded SHA-256 of the DER \
                     SubjectPublicKeyInfo.",
                "Send the public key to the operators, who register it with `dta customer key add`.",
            ],
            &[],
        ),
        ProblemType::Suspended => (
            "The customer is suspended. The D-TA recognises its keys, but issues nothing to them.",
            &["Contact the D-TA's operators."],
            &[],
        ),
        ProblemType::NotPermitted => (
            "The signing key does not have the role for this call, or the customer's policy forbids this operation \
             or this source address. A request with a ticket also fails this way if it does not match the ticket, \
             or comes from a web page whose origin is not registered.",
            &[
                "Sign with a key that has the role named in the detail. A signed `GET /v1/authority` returns the \
                     signing key's roles.",
                "Ask the operators to grant the role or to change the policy.",
                "With a ticket, use exactly the ticket's identity and recipient in the body, and do not request a \
                 day after the ticket's last day.",
            ],
            &[],
        ),
        ProblemType::WrongDay => (
            "A requested day is outside the permit window. It is either before today (UTC), or further ahead \
                 than the customer's `permit_days` allows. The detail lists the allowed days.",
            &[
                "Ask only for today (UTC) and later days. A signed `GET /v1/authority` returns the allowed \
                     number of days in `limits`.",
            ],
            &[],
        ),
        ProblemType::Revoked => (
            "The request names a single identity, which is revoked for at least one of the requested days. A \
             request for several identities does not fail this way: each chunk of the reply lists the revoked \
             identities, and the other identities get their time permits.",
            &[
                "If the revocation was a mistake, call `POST /v1/revocations/lift` with a key that has the role `lift`.",
            ],
            &[
                ("revoked", "a list that contains the revoked identity"),
                (
                    "requested_from",
                    "the future day that the revocation named, if it named one",
                ),
            ],
        ),
        ProblemType::RateLimited => (
            "The customer has exceeded the rate limit in its policy. Nothing was issued.",
            &[
                "Wait for the time in Retry-After, then retry with a new signature.",
                "Pace your requests using the RateLimit and RateLimit-Policy headers, which come with every \
                     reply to a request for shares or permits.",
            ],
            &[RETRY_AFTER],
        ),
        ProblemType::KeyUnknown => (
            "The customer has no live master key with this version. The detail lists the live versions.",
            &[
                "Set `key` to a live version. A signed `GET /v1/authority` lists them. A retired version never \
                     becomes live again.",
            ],
            &[],
        ),
        ProblemType::KeyRequired => (
            "The request does not say which master key to use. The key must be specified if the customer has \
             several live master keys, or has only threshold shares of a group's key.",
            &["Set `key` to one of the live versions. A signed `GET /v1/authority` lists them."],
            &[],
        ),
        ProblemType::RecipientRequired => (
            "The customer's policy requires an encrypted reply for this call, but the request has no `recipient` to encrypt it to.",
            &[
                "Generate an X25519 key pair just for this request, and send the public key in `recipient`.",
            ],
            &[],
        ),
        ProblemType::ShareRefused => (
            "The authority refused a quorum share. It keeps the shares that it has already accepted. This \
                 problem occurs only on the operator socket.",
            &[
                "Operators: read the verdict for the reason, then ask the holder for the right share.",
            ],
            &[(
                "verdict",
                "duplicate, other-set, stale-epoch, damaged or wrong-holder",
            )],
        ),
    };

    ProblemExplanation {
        means,
        fixes,
        members,
    }
}

/// The page as plain text.
pub(crate) fn text(kind: ProblemType) -> String {
    let about = explanation(kind);
    let mut page = format!(
        "{}\n\n{}\n\n{}\n",
        heading(kind),
        status_sentence(kind),
        about.means
    );

    page.push_str("\nWhat to do\n");
    for fix in about.fixes {
        page += &format!("- {fix}\n");
    }

    if !about.members.is_empty() {
        page.push_str("\nAdditional members\n");
        for (name, holds) in about.members {
            page += &format!("- {name}: {holds}\n");
        }
    }
    page
}

/// The page as self-contained HTML.
pub(crate) fn html(kind: ProblemType) -> String {
    let about = explanation(kind);
    let mut page = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>{name}</title>\n<h1>{heading}</h1>\n\
         <p>{sentence}</p>\n<p>{means}</p>\n<h2>What to do</h2>\n<ul>\n",
        name = kind.name(),
        heading = escape(&heading(kind)),
        sentence = escape(&status_sentence(kind)),
        means = escape(about.means),
    );

    for fix in about.fixes {
        page += &format!("<li>{}</li>\n", escape(fix));
    }
    page.push_str("</ul>\n");

    if !about.members.is_empty() {
        page.push_str("<h2>Additional members</h2>\n<dl>\n");
        for (name, holds) in about.members {
            page += &format!("<dt><code>{name}</code></dt><dd>{}</dd>\n", escape(holds));
        }
        page.push_str("</dl>\n");
    }
    page
}

/// The full text of `docs/reference/problems.md`.
#[cfg(test)]
fn markdown() -> String {
    use std::fmt::Write as _;

    let mut guide = String::from(
        "# Problems\n\
         \n\
         This page lists every reason why a D-TA may refuse or fail a request. Errors are \
         `application/problem+json` documents (RFC 9457). Each has the members `type` (`/problems/NAME`), `title`, \
         `status` and `detail`, plus any members listed in its section below. The list of types is closed, so your \
         code can match on `type`. Each D-TA also serves a type's section at the path in `type`.\n\
         \n\
         [api.md](../specification/api.md#problems) gives the order in which a D-TA checks for these problems. This page is \
         generated from `proxy/src/problem_page.rs`.\n\
         \n\
         | name | status | |\n\
         |---|---|---|\n",
    );

    for kind in ProblemType::ALL {
        let name = kind.name();
        let status = kind.status();
        let title = kind.title();
        let _ = writeln!(guide, "| [`{name}`](#{name}) | {status} | {title} |");
    }

    for kind in ProblemType::ALL {
        let about = explanation(kind);
        let _ = writeln!(
            guide,
            "\n## {}\n\n{}\n\n{}\n",
            kind.name(),
            status_sentence(kind),
            about.means
        );
        for fix in about.fixes {
            let _ = writeln!(guide, "- {fix}");
        }
        for (at, (name, holds)) in about.members.iter().enumerate() {
            let blank = if at == 0 { "\n" } else { "" };
            let _ = writeln!(guide, "{blank}`{name}`: {holds}.");
        }
    }
    guide
}

fn heading(kind: ProblemType) -> String {
    format!("{}: {}", kind.name(), kind.title())
}

fn status_sentence(kind: ProblemType) -> String {
    let advice = if kind.is_failure() {
        "failed: the same request may succeed later, with a new signature"
    } else if matches!(kind, ProblemType::RateLimited) {
        "denied for now: the same request may succeed later, with a new signature"
    } else {
        "denied: fix the cause before you retry"
    };
    format!("HTTP status {}, {advice}.", kind.status())
}

#[cfg(test)]
mod tests;
