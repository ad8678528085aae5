//! An operator without root changes each field of each message that he carries in a reshare, one at a time.
//!
//! He has keys of his own under everybody's name. He repairs checksums, signs what his keys can sign, encrypts the
//! shares that he can read to their true holders, and has objectors waived. The others take the plan from him and agree
//! to any screen, but they type the true fingerprints.
//!
//! A change must be refused, or show on the screen of a holder whose consent is needed, or be listed as harmless.
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, Instant};

use base::error::refused;
use base::{Hex, Result};
use holder::key_fingerprint::ClaimedKeyOwner;
use holder::reshare::{ProposedReshare, generate_one_time_key, verify_reshare_session};
use holder::session::HolderCheckpointFile;
use holder::{HolderAgreement, ReviewLine};
use operator_protocol::approval::{SignedApproval, VerifiedApprovals};
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::reshare::confirmations::slot_message;
use operator_protocol::change::reshare::{
    CONFIRMATION_PURPOSE, NewShareConfirmation, ReshareAnswer, ReshareStateMachine,
};
use operator_protocol::change::{ChangePlan, ManifestChangeRequest};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::{self, PlanTemplateInput, PlannedHsmToken, TemplateHolderSet};
use operator_protocol::session::{
    QuorumSession, SessionLogCheckpoint, SessionParams, SessionPurpose,
};
use operator_protocol::share_confirmation::SetConfirmation;
use quorum::{FormatVersion1, HolderKey, ManifestHash, SetKind};
use serde_json::{Value, json};

use crate::change::reshare::testing::{now, plan_text, propose, propose_in};
use crate::change::reshare::{decrypt_new_share, review_proposal};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::{DecryptedShare, ShareCopyOptions};
use crate::testing::{DtaWithHolders, node_key, node_sign};

/// The first stays, and the second leaves. The reshare needs both.
const CONSENTING: [&str; 2] = ["holder-1", "holder-3"];
const UNLOCK: [&str; 4] = ["holder-1", "holder-2", "dave", WAIVED];
const WAIVED: &str = "erin";
const DOMAIN: [&str; 3] = ["fred", "gina", "hans"];
/// The third is away.
const APPROVERS: [&str; 3] = ["xena", "yves", "zoe"];

/// Only a holder whose key needs a plugin has this member in her answer.
#[test]
fn no_field_of_a_one_time_key_can_be_changed() {
    const YUBIKEY: &str = "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt";
    let dealt = DtaWithHolders::new(1, 2);
    let recipient = dealt.holders[0].public().recipient.to_string();
    let text = plan_text(&dealt, 1, &dealt.holders[..1]).replace(&recipient, YUBIKEY);
    let mut reshare = propose(&dealt, &plan::parse_plan(&text).unwrap(), Instant::now());

    let signed = |manifest, key: &HolderSecrets| {
        json!(
            generate_one_time_key(manifest, key)
                .unwrap()
                .sign(key.signing_key())
        )
    };
    let hers = signed(reshare.manifest().hash(), &dealt.holders[0]);
    let donors = [
        signed(reshare.manifest().hash(), &dealt.holders[1]),
        signed(ManifestHash::from_bytes([1; 32]), &dealt.holders[0]),
    ];

    let mut takes = |key: Value| {
        serde_json::from_value(key).is_ok_and(|key| reshare.accept_one_time_key(&key).is_ok())
    };
    for change in changes("one-time key", &hers, &donors.each_ref()) {
        assert!(!takes(change.applied_to(hers.clone())), "{change:?}");
    }
    assert!(takes(hers));
}

/// Shows that the simulated operator is strong enough to steal.
#[test]
fn without_fingerprints_the_operator_gets_every_key_that_its_owner_does_not_check() {
    let people = ReshareParticipants::new();
    let operator = ReshareParticipants::new();
    let honest = ReshareAttempt::honest(&people, &operator);
    let his = ReshareAttempt::honest(&operator, &people);

    for (field, is_committed, is_seen) in [
        ("/unlock/holders/2", true, false),
        ("/unlock/holders/3/recipient", true, false),
        ("/domain/holders", true, false),
        ("/approval/approvers", true, false),
        // Dave objects, and is waived. Fred objects too, and cannot be waived.
        ("/unlock/holders/2/recipient", true, true),
        ("/domain/holders/0/recipient", false, false),
    ] {
        let mut run = ReshareAttempt::new(&people, &operator);
        run.types_fingerprints = false;
        run.change = Some(FieldMutation {
            message: "plan",
            field: field.to_owned(),
            value: his.carried["plan"].pointer(field).cloned(),
        });

        let mut open = run.open().unwrap();
        assert!(operator.has_a_key_in(&open.plan), "{field}");
        assert_eq!(run.commits(&mut open), is_committed, "{field}");
        assert_eq!(
            is_committed && run.screens != honest.screens,
            is_seen,
            "{field}"
        );
    }
}

#[test]
fn a_plan_writes_no_checkpoint_file_and_only_a_checked_share_is_recorded_as_dealt() {
    let people = ReshareParticipants::new();
    let operator = ReshareParticipants::new();
    let honest = ReshareAttempt::honest(&people, &operator);
    let authority = people.dealt.chain.authority_id();

    // Holder 2 has a share, but has not brought it.
    for (name, knows_the_manifest, has_dealt) in [
        ("holder-1", true, true),
        ("holder-2", false, true),
        ("holder-3", true, false),
        ("dave", false, true),
    ] {
        let seen = &honest.checkpoint_files[name];
        assert_eq!(
            seen.manifest_of(authority).is_some(),
            knows_the_manifest,
            "{name}"
        );
        assert_eq!(seen.has_dealt(), has_dealt, "{name}");
    }
}

/// Tries every change of one message. `harmless` has the fields that may change unseen, each with the reason.
fn walk(message: &'static str, harmless: &[(&str, &str)]) {
    let people = ReshareParticipants::new();
    let operator = ReshareParticipants::new();
    let honest = ReshareAttempt::honest(&people, &operator);

    // Valid values come from a D-TA of the operator's own, and from an opening that he has aborted.
    let donors = [
        ReshareAttempt::honest(&operator, &people),
        ReshareAttempt::honest(&people, &operator),
    ];
    let donors = donors.each_ref().map(|run| &run.carried[message]);

    let mut unseen = BTreeSet::new();
    for change in changes(message, &honest.carried[message], &donors) {
        let mut run = ReshareAttempt::new(&people, &operator);
        run.change = Some(change.clone());
        let Ok(mut open) = run.open() else {
            continue;
        };

        if run.commits(&mut open) {
            assert!(!operator.has_a_key_in(&open.plan), "stolen by {change:?}");
            if run.screens == honest.screens {
                unseen.insert(change.field);
            }
        } else if !run.checkpoint_files.is_empty() {
            // Somebody has answered. Neither her history nor her answer may spoil the true reshare.
            run.change = None;
            if honest.carried["request"]["plan"] != open.plan {
                open = run.open().unwrap();
            }
            assert!(run.commits(&mut open), "blocked after {change:?}");
        }
    }

    let judged = BTreeSet::from_iter(harmless.iter().map(|(field, _)| (*field).to_owned()));
    assert_eq!(
        unseen, judged,
        "the fields of the {message} that change unseen"
    );
}

#[derive(Clone, Debug)]
struct FieldMutation {
    message: &'static str,
    /// A JSON pointer.
    field: String,
    /// `None` drops the field.
    value: Option<Value>,
}

impl FieldMutation {
    fn applied_to(&self, mut document: Value) -> Value {
        if let Some(value) = &self.value {
            *document.pointer_mut(&self.field).unwrap() = value.clone();
            return document;
        }

        let (parent, last) = self.field.rsplit_once('/').unwrap();
        match document.pointer_mut(parent).unwrap() {
            Value::Array(items) => drop(items.remove(last.parse().unwrap())),
            members => drop(members.as_object_mut().unwrap().remove(last)),
        }
        document
    }
}

/// Replaces and drops every value of a document, and every object and list too, such as a whole person.
fn changes(message: &'static str, document: &Value, donors: &[&Value]) -> Vec<FieldMutation> {
    let mut changes = Vec::new();
    let mut fields = vec![String::new()];
    while let Some(field) = fields.pop() {
        let own = document.pointer(&field).unwrap();
        match own {
            Value::Object(members) => {
                fields.extend(members.keys().map(|name| format!("{field}/{name}")))
            }
            // One signature covers a whole manifest, so the first item stands for the others.
            Value::Array(items) if field.contains("/manifest/") && !items.is_empty() => {
                fields.push(format!("{field}/0"))
            }
            Value::Array(items) => {
                fields.extend((0..items.len()).map(|at| format!("{field}/{at}")))
            }
            _ => {}
        }

        let donated = donors.iter().filter_map(|donor| donor.pointer(&field));
        let mut values = Vec::from_iter(donated.filter(|value| *value != own).cloned());
        if values.is_empty() {
            values = invented(own);
        }

        let dropped = (!field.is_empty() && !own.is_null()).then_some(None);
        for value in values.into_iter().map(Some).chain(dropped) {
            let field = field.clone();
            changes.push(FieldMutation {
                message,
                field,
                value,
            });
        }
    }
    changes
}

/// Other values for a field that is the same in every reshare of these tests.
fn invented(own: &Value) -> Vec<Value> {
    if let Some(number) = own.as_i64() {
        return vec![json!(number - 1), json!(number + 1)];
    }
    let other = match own {
        Value::Object(_) | Value::Array(_) => return Vec::new(),
        Value::Bool(is_set) => json!(!is_set),
        Value::String(text) => match text.as_str() {
            "reshare" => json!("unlock"),
            "RO" | "NU" => json!("MILAGRO"),
            "aes-gcm" => json!("rsa-oaep-sha1"),
            time if time.starts_with("2026-") => json!("2026-11-21T09:00:30Z"),
            digits if hex::decode(digits).is_ok() => json!("5".repeat(digits.len())),
            _ => json!("mallory"),
        },
        Value::Null | Value::Number(_) => json!("5".repeat(64)),
    };
    vec![other]
}

/// A D-TA of 2 of 3, and a key for each name.
struct ReshareParticipants {
    dealt: DtaWithHolders,
    newcomers: Vec<HolderSecrets>,
}

impl ReshareParticipants {
    fn new() -> Self {
        let names = UNLOCK[2..].iter().chain(&DOMAIN).chain(&APPROVERS);
        let generate = |name: &&str| HolderSecrets::generate(&name.parse().unwrap()).unwrap();
        Self {
            dealt: DtaWithHolders::new(2, 3),
            newcomers: names.map(generate).collect(),
        }
    }

    fn keys(&self) -> impl Iterator<Item = &HolderSecrets> {
        self.dealt.holders.iter().chain(&self.newcomers)
    }

    fn called(&self, name: &str) -> Option<&HolderSecrets> {
        self.keys().find(|key| key.name().as_str() == name)
    }

    fn owner_of(&self, sign_key: HolderKey) -> Option<&HolderSecrets> {
        self.keys().find(|key| key.public().sign_key == sign_key)
    }

    fn has_a_key_in(&self, plan: &str) -> bool {
        let mut keys = self.keys().map(HolderSecrets::public);
        keys.any(|key| {
            plan.contains(&key.sign_key.to_string()) || plan.contains(&key.recipient.to_string())
        })
    }

    /// What the true person of this name reads out. An invented person says nothing.
    fn voice_of(&self, asked: &ClaimedKeyOwner) -> String {
        let key = self.called(asked.name.as_str());
        let roles = key
            .into_iter()
            .flat_map(|key| ClaimedKeyOwner::roles_of(key.public()));
        roles
            .filter(|own| own.role() == asked.role())
            .map(|own| own.fingerprint())
            .collect()
    }
}

/// One attempt at the reshare.
struct ReshareAttempt<'a> {
    people: &'a ReshareParticipants,
    operator: &'a ReshareParticipants,
    change: Option<FieldMutation>,
    types_fingerprints: bool,
    /// Each message, before any change.
    carried: BTreeMap<String, Value>,
    checkpoint_files: BTreeMap<&'static str, HolderCheckpointFile>,
    /// What each consenting holder has last agreed to, without details and hashes.
    screens: BTreeMap<&'static str, Vec<ReviewLine>>,
}

/// What the authority has while the reshare is open.
struct AuthoritySide {
    reshare: ReshareStateMachine,
    plan: String,
    approvals: Vec<SignedApproval>,
    time: Instant,
}

impl<'a> ReshareAttempt<'a> {
    fn new(people: &'a ReshareParticipants, operator: &'a ReshareParticipants) -> Self {
        Self {
            people,
            operator,
            change: None,
            types_fingerprints: true,
            carried: BTreeMap::new(),
            checkpoint_files: BTreeMap::new(),
            screens: BTreeMap::new(),
        }
    }

    fn honest(people: &'a ReshareParticipants, operator: &'a ReshareParticipants) -> Self {
        let mut run = Self::new(people, operator);
        let mut open = run.open().unwrap();
        assert!(run.commits(&mut open));
        run
    }

    fn carry(&mut self, message: &str, document: Value) -> Value {
        self.carried.insert(message.to_owned(), document.clone());
        match &self.change {
            Some(change) if change.message == message => change.applied_to(document),
            _ => document,
        }
    }

    /// The new armour has a correct checksum.
    fn carry_text(&mut self, message: &str, kind: ArmourKind, text: &[u8]) -> Vec<u8> {
        if self
            .change
            .as_ref()
            .is_some_and(|change| change.message != message)
        {
            return text.to_vec();
        }

        let document = serde_json::from_slice(&kind.read(text).unwrap()).unwrap();
        let document = self.carry(message, document).to_string();
        kind.write(document.as_bytes()).into_bytes()
    }

    fn public_files(&mut self, names: &[&str]) -> Result<Vec<HolderPublicKeys>> {
        let mut files = Vec::new();
        for name in names {
            let file = self.people.called(name).unwrap().public().to_bytes();
            let file =
                self.carry_text(&format!("public file of {name}"), ArmourKind::Holder, &file);
            files.push(HolderPublicKeys::parse(&file)?);
        }
        Ok(files)
    }

    fn write_plan(&mut self) -> Result<String> {
        let current = self.people.dealt.chain.current();
        let text = plan::template(PlanTemplateInput {
            authority: &current.authority,
            m: 2,
            holders: &self.public_files(&UNLOCK)?,
            admin: None,
            domain: Some(TemplateHolderSet {
                m: 2,
                holders: &self.public_files(&DOMAIN)?,
            }),
            approvers: &self.public_files(&APPROVERS)?,
            token: &PlannedHsmToken {
                label: "dta".to_owned(),
                serial: "7f3a".to_owned(),
                seal: Default::default(),
            },
        });

        // The template leaves out the optional fields.
        let mut fields: Value = toml::from_str(&text.unwrap()).unwrap();
        fields["succeeds"] = json!(current.hash());
        fields["some_hold_two"] = json!(plan::SOME_HOLD_TWO_PHRASE);
        fields["approval"]["holders_approve"] = json!(plan::HOLDERS_APPROVE_PHRASE);
        fields["hsm"]["seal"] = json!("aes-gcm");
        fields["unlock"]["copies"] = json!(1);
        fields["domain"]["copies"] = json!(1);
        let mut fields = self.carry("plan", fields);

        // The operator repairs the fields that depend on the one that he has changed.
        for (kind, planned) in [("unlock", UNLOCK.len()), ("domain", DOMAIN.len())] {
            let Some(set) = fields.get_mut(kind) else {
                continue;
            };
            let listed = set["holders"].as_array().map_or(0, Vec::len);
            if listed != planned {
                set["n"] = json!(listed);
            }
            if set["m"] == 1 {
                set["one_alone"] = json!(plan::ONE_ALONE_PHRASE);
            }
        }
        Ok(toml::to_string(&fields).unwrap())
    }

    fn open(&mut self) -> Result<AuthoritySide> {
        let dealt = &self.people.dealt;
        let text = self.write_plan()?;
        let plan = plan::parse_plan(&text).map_err(refused)?;
        plan.check_against(dealt.chain.current())?;

        // Anybody can sign a change, but a holder's tool counts only those whom the plan lists.
        let sign = |key: &HolderSecrets| {
            plan.approval
                .as_ref()?
                .approver_with(key.public().sign_key)?;
            SignedApproval::sign(&plan, key.name(), key.signing_key(), now()).ok()
        };
        let mut approvals = Vec::from_iter(self.operator.keys().filter_map(sign));
        for name in &APPROVERS[..2] {
            if let Some(signed) = self.people.called(name).and_then(sign) {
                let file = self.carry_text(
                    &format!("approval of {name}"),
                    ArmourKind::Approval,
                    &signed.to_bytes(),
                );
                approvals.push(SignedApproval::parse(&file).map_err(refused)?);
            }
        }
        let approved = VerifiedApprovals::check_numbered(&plan, &approvals)?;

        let time = Instant::now();
        Ok(AuthoritySide {
            reshare: propose_in(session_with_a_log(dealt, time), dealt, &plan, &approved),
            plan: text,
            approvals,
            time,
        })
    }

    /// Sends the request round. If a confirmation is missing then, the operator asks for its waiver.
    fn commits(&mut self, open: &mut AuthoritySide) -> bool {
        let text = self.request(open).to_armour(ArmourKind::ReshareRequest);
        let text = self.carry_text("request", ArmourKind::ReshareRequest, text.as_bytes());
        let Ok(request) = ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, &text)
        else {
            return false;
        };
        let Ok(plan) = plan::parse_plan(&request.plan) else {
            return false;
        };
        let Ok(reviewed) = review_proposal(request.unverified_proposal(&plan)) else {
            return false;
        };
        let proposed = ProposedReshare {
            request: &request,
            plan: &plan,
            reviewed: &reviewed,
        };

        for name in UNLOCK[1..3].iter().copied().chain(DOMAIN) {
            self.ask(name, proposed, &[], open);
        }

        let mut waived = Vec::from_iter(open.plan.contains("\"erin\"").then(|| WAIVED.to_owned()));
        for _ in 0..2 {
            for name in CONSENTING {
                self.ask(name, proposed, &waived, open);
            }
            let Some(missing) = open.reshare.missing() else {
                break;
            };
            waived.extend(missing.confirmations.iter().map(ToString::to_string));
        }
        open.reshare.finish(open.time).is_ok()
    }

    /// The request, after the operator has done all that the plan lets his keys do.
    fn request(&self, open: &mut AuthoritySide) -> ManifestChangeRequest {
        let mut request = ManifestChangeRequest {
            session: open.reshare.session().document().clone(),
            proposal: open.reshare.proposal().clone(),
            chain: self.people.dealt.chain.clone(),
            plan: open.plan.clone(),
            approvals: open.approvals.clone(),
            shares: open.reshare.encrypted_shares().unwrap(),
        };

        let mut shares = Vec::new();
        for (kind, entry, sealed) in request.encrypted_shares() {
            if let Some(key) = self.operator.owner_of(entry.sign_key) {
                confirm_blindly(&mut open.reshare, kind, key);
            }

            let attacker = self.operator.called(entry.name.as_str());
            let attacker =
                attacker.filter(|key| key.public().recipient.to_recipient() == entry.recipient);
            shares.push(match attacker.zip(self.people.owner_of(entry.sign_key)) {
                Some((attacker, owner)) => {
                    let read = decrypt_new_share(sealed, attacker).unwrap();
                    ShareCopyOptions::from(1)
                        .encrypt(read.share(), &owner.public().recipient, Path::new("share"))
                        .unwrap()
                }
                None => sealed.to_owned(),
            });
        }
        request.shares = shares;
        request
    }

    /// Submits each part of this holder's answer, if she gives one. The commit shows whether a part was refused.
    fn ask(
        &mut self,
        name: &'static str,
        proposed: ProposedReshare<'_>,
        waived: &[String],
        open: &mut AuthoritySide,
    ) {
        let Ok(answer) = self.answer(name, proposed, waived) else {
            return;
        };

        if let Some(consent) = &answer.consent {
            let _ = open
                .reshare
                .consent(&consent.envelope, &consent.signature, open.time);
        }
        if let Some(confirmation) = &answer.confirmation {
            let _ = open.reshare.confirm(confirmation);
        }
        if let Some(confirmation) = &answer.domain_confirmation {
            let _ = open.reshare.confirm_domain(confirmation);
        }
        for waiver in &answer.waivers {
            let _ = open.reshare.waive(waiver);
        }
    }

    /// The steps of both of a holder's tools.
    fn answer(
        &mut self,
        name: &'static str,
        proposed: ProposedReshare<'_>,
        waived: &[String],
    ) -> Result<ReshareAnswer> {
        let people = self.people;
        let key = people.called(name).unwrap();
        let consents = CONSENTING.contains(&name);
        let share = people
            .dealt
            .shares
            .iter()
            .find(|share| consents && share.holder.as_str() == name);
        let share =
            share.map(|share| DecryptedShare::decode(share.encode(), Path::new("share")).unwrap());
        let seen = self.checkpoint_files.get(name).cloned().unwrap_or_default();

        let vetted = verify_reshare_session(proposed.request, key, share.as_ref(), &seen, now())?;
        let unheard = proposed.role_of(vetted, waived)?;
        // A careless holder takes the fingerprints from the operator's plan.
        let hear = |person: &ClaimedKeyOwner| {
            let words = match self.types_fingerprints {
                true => people.voice_of(person),
                false => person.fingerprint(),
            };
            person.confirm_fingerprint(&words).ok()
        };
        let confirmed_fingerprints = Vec::from_iter(unheard.to_confirm().iter().filter_map(hear));
        let role = unheard.confirm(&confirmed_fingerprints)?;

        let agreed = HolderAgreement::ask(key, &role, |lines, _| -> Result {
            let is_read = |line: &&ReviewLine| {
                matches!(line, ReviewLine::Text { .. } | ReviewLine::Note { .. })
            };
            if consents {
                self.screens
                    .insert(name, lines.iter().filter(is_read).cloned().collect());
            }
            Ok(())
        })?;
        let shares = agreed.decrypt_new_shares(proposed.request)?;
        self.checkpoint_files
            .insert(name, role.updated_checkpoint_file(&shares, None));

        let text = agreed.answer(&shares, None)?.to_armour();
        let text = self.carry_text(
            &format!("answer of {name}"),
            ArmourKind::ReshareAnswer,
            text.as_bytes(),
        );
        Ok(ReshareAnswer::from_armour(&text)?)
    }
}

/// The operator needs no share to confirm one.
fn confirm_blindly(reshare: &mut ReshareStateMachine, kind: SetKind, key: &HolderSecrets) {
    let manifest = reshare.manifest().hash();
    let set = reshare.manifest().set(kind).unwrap();

    if kind == SetKind::Domain {
        let confirmation = SetConfirmation::sign(manifest, (kind, set), key.signing_key());
        reshare.confirm_domain(&confirmation.unwrap()).unwrap();
    } else {
        let entry = set.holder_by_key(&key.public().sign_key).unwrap();
        let confirmation = NewShareConfirmation {
            v: FormatVersion1,
            manifest,
            index: entry.index,
            holder: entry.name.clone(),
            signature: key
                .signing_key()
                .sign(CONFIRMATION_PURPOSE, &slot_message(&manifest, entry.index)),
        };
        reshare.confirm(&confirmation).unwrap();
    }
}

/// A session that has its optional members too.
fn session_with_a_log(dealt: &DtaWithHolders, time: Instant) -> QuorumSession {
    let opening = SessionParams {
        chain: &dealt.chain,
        node: &dealt.chain.current().node_keys[0].node,
        purpose: SessionPurpose::Reshare,
        checkpoint: Some(SessionLogCheckpoint {
            size: 40,
            root: Hex([4; 32]),
        }),
        note: Some("a note".to_owned()),
        restored_from: None,
        binary: [1; 32],
        config: [2; 32],
        created: now(),
        now: time,
        lifetime: Duration::from_secs(600),
    };
    let sign = |bytes: &[u8]| Ok::<_, Infallible>(node_sign(&node_key(), bytes));
    QuorumSession::open(opening, sign).unwrap()
}

mod slow {
    use super::*;

    #[test]
    fn no_field_of_a_public_file_or_an_approval_gives_the_operator_power() {
        walk("public file of dave", &[]);
        walk("public file of xena", &[]);
        walk("approval of xena", &[]);
    }

    #[test]
    fn no_field_of_a_plan_gives_the_operator_power() {
        walk(
            "plan",
            &[
                ("/unlock/copies", "each holder makes her own copies"),
                ("/domain/copies", "each holder makes her own copies"),
                (
                    "/some_hold_two",
                    "it only permits, and the screen lists both sets",
                ),
                (
                    "/approval/holders_approve",
                    "it only permits, and the screen names the approvers",
                ),
                ("/hsm/token_label", "a reshare keeps the manifest's HSMs"),
                ("/hsm/token_serial", "a reshare keeps the manifest's HSMs"),
                ("/hsm/seal", "each HSM keeps its sealing method"),
            ],
        );
    }

    #[test]
    fn no_field_of_a_request_gives_the_operator_power() {
        walk(
            "request",
            &[
                (
                    "/shares/3",
                    "a waived holder's share is checked when she first uses it",
                ),
                (
                    "/chain/0/node_signature",
                    "the old shares name the first manifest by its hash",
                ),
            ],
        );
    }

    #[test]
    fn no_field_of_an_answer_gives_the_operator_power() {
        let harmless = [(
            "/session",
            "each part is signed for its own session or manifest",
        )];
        walk("answer of holder-1", &harmless);
        walk("answer of fred", &harmless);
    }
}
