//! The authority's side of a session.

use std::time::Duration;

use operator_protocol::session::{
    DEFAULT_LIFETIME, ENVELOPE_PURPOSE, MAX_ENVELOPE_LEN, MAX_LIFETIME, MAX_SESSION_LEN,
    QuorumSession, SessionPurpose, ShareEnvelope, SignedSession, share_encryption,
};
use operator_protocol::testing::*;
use quorum::{FormatVersion1, HolderShare};
use test_support::assert_refused;
use test_support::valid_input::ValidInput;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_session_lasts_at_most_a_day_and_is_signed_by_the_node_that_it_names() {
    let chain = InMemoryInstance::initialise().chain;
    let other_node = name("dta-node-two");
    let valid = ValidInput::new(opening(&chain, SessionPurpose::Unlock), |it| {
        QuorumSession::open(it.clone(), signer("node"))
    });
    valid.but("must last", |it| it.lifetime = Duration::ZERO);
    valid.but("must last", |it| it.lifetime = MAX_LIFETIME + SECOND);
    valid.but("does not verify", |it| it.node = &other_node);

    let session = open(&chain, SessionPurpose::Unlock);
    let extend = |by, who| session.sign_extension(by, &chain, signer(who));
    let rest = MAX_LIFETIME - DEFAULT_LIFETIME;
    extend(rest, "node").unwrap();
    assert_refused(extend(rest + SECOND, "node"), "must last");
    assert_refused(extend(rest, "mallory"), "does not verify");
}

#[test]
fn a_session_has_asked_only_its_own_documents() {
    let chain = InMemoryInstance::initialise().chain;
    let mut session = open(&chain, SessionPurpose::Unlock);
    let mut first = session.document().clone();
    session.extend(
        session
            .sign_extension(SECOND, &chain, signer("node"))
            .unwrap(),
    );
    assert!(session.has_issued(&first) && session.has_issued(session.document()));

    first.session.purpose = SessionPurpose::Drill;
    assert!(!session.has_issued(&first));
}

#[test]
fn an_envelope_counts_only_as_its_holder_sent_it_and_only_in_time() {
    let instance = InMemoryInstance::initialise();
    let session = open(&instance.chain, SessionPurpose::Unlock);
    let deadline = session.deadline();
    let good = envelope(&session, &instance.share(1));
    let session = std::cell::RefCell::new(session);
    let valid = ValidInput::new(good.clone(), |it| {
        session.borrow_mut().accept(it, deadline - SECOND)
    });

    valid.but("not for the open session", |it| it.session.0[0] ^= 1);
    valid.but("not signed", |it| it.holder = name("bob"));
    valid.but("not signed", |it| it.index = index(4));
    valid.but("not signed", |it| it.enc.0[0] ^= 1);
    valid.but("not signed", |it| it.ciphertext[0] ^= 1);

    let mut moved = envelope(
        &open(&instance.chain, SessionPurpose::Unlock),
        &instance.share(1),
    );
    moved.session = good.session;
    valid.but("not signed", |it| *it = moved);

    assert_refused(session.borrow_mut().accept(&good, deadline), "expired");
}

#[test]
fn an_oversized_session_or_envelope_is_not_parsed() {
    let instance = InMemoryInstance::initialise();
    let session = open(&instance.chain, SessionPurpose::Unlock);

    let json = base::json::canonical(session.document());
    let valid = ValidInput::new(json, |it| SignedSession::parse(it));
    valid.but("the limit is", |it| it.resize(MAX_SESSION_LEN + 1, b' '));

    let json = base::json::canonical(&envelope(&session, &instance.share(1)));
    let valid = ValidInput::new(json, |it| ShareEnvelope::parse(it));
    valid.but("the limit is", |it| it.resize(MAX_ENVELOPE_LEN + 1, b' '));
}

/// The answer of the holder whom the share names.
pub(crate) fn envelope(session: &QuorumSession, share: &HolderShare) -> ShareEnvelope {
    let document = &session.document().session;
    let index = share.index();
    let sealed =
        share_encryption::encrypt(&document.hpke_key, &session.hash(), index, &share.encode())
            .unwrap();
    let message =
        ShareEnvelope::signed_message(&session.hash(), index, &sealed.enc, &sealed.ciphertext);

    ShareEnvelope {
        v: FormatVersion1,
        session: document.session,
        index,
        holder: share.holder.clone(),
        enc: sealed.enc,
        ciphertext: sealed.ciphertext,
        signature: key(share.holder.as_str()).sign(ENVELOPE_PURPOSE, &message),
    }
}

#[test]
fn a_request_in_utf_16_without_a_byte_order_mark_is_named_as_such() {
    let saved = Vec::from_iter("Dear holder".encode_utf16().flat_map(u16::to_le_bytes));
    let error = operator_protocol::session::SessionRequest::from_armour(&saved)
        .map(drop)
        .unwrap_err();
    let message = base::error::error_chain(&error);
    assert!(message.contains("line 1 has a zero byte"), "{message}");
}
