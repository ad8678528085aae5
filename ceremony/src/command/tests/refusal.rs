//! Commands refuse files that do not belong together, and replies of an authority that do not fit what was signed.
use base::files::{self, FileVisibility};
use base::time::unix_seconds;
use clap::Subcommand;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::SignedReshareTranscript;
use operator_protocol::plan::{HsmChangeKind, HsmTemplateInput, hsm_template};
use operator_protocol::session::SessionPurpose;
use quorum::SignedManifest;
use serde_json::{Value, json};
use test_ceremony::refusal::{
    RefusalCase, assert_each_refused, assert_refused, mock_authority, other_hash, other_set,
    unknown_holder,
};
use wire::api::{AuthorityIdHex, KeyRole};
use wire::key_request::KeyRequest;
use wire::keys::VerifyingKey;

use crate::change::hsms::run_hsm;
use crate::change::reshare::testing::{ReshareFixture, open_session_at, propose_in};
use crate::command::*;
use crate::keys::{HolderSecrets, Passphrase};
use crate::terminal::screens::wall_clock;
use crate::testing::DtaWithHolders;

const WITH_KEY: &str = "--holder-key @key --passphrase-file @passphrase";
const OTHER_PLAN: &str = "the authority has a different plan";

#[derive(Subcommand)]
enum AnswerCommand {
    Answer(AnswerArgs),
}

#[test]
fn a_share_is_described_only_by_a_manifest_of_its_own_authority_and_set() {
    let inspect = |change: fn(&mut quorum::HolderShare)| {
        let mut dealt = DtaWithHolders::new(2, 2);
        change(&mut dealt.shares[0]);

        let folder = CommandFolder::with_key(&dealt.holders[0]);
        folder.write(
            "share",
            std::fs::read(dealt.write_share(folder.0.path(), 1)).unwrap(),
        );
        folder.write("chain", dealt.chain.to_json());
        run_holder(folder.parse(&format!("inspect @share --manifest @chain {WITH_KEY}")))
    };

    inspect(|_| {}).unwrap();
    assert_refused(
        inspect(|share| share.genesis = other_hash()),
        "*but the share belongs to 0707",
    );
    assert_refused(
        inspect(|share| share.set_id = other_set()),
        "*does not describe holder set 0707",
    );
}

#[test]
fn no_copy_goes_on_paper_with_neither_a_key_nor_a_passphrase() {
    let dealt = DtaWithHolders::new(2, 2);
    let folder = CommandFolder::with_key(&dealt.holders[0]);
    folder.write(
        "share",
        std::fs::read(dealt.write_share(folder.0.path(), 1)).unwrap(),
    );

    let line =
        format!("duplicate --share @share --copy 2 --dir @ --onto paper --without-key {WITH_KEY}");
    assert_refused(
        run_holder(folder.parse(&line)),
        "--without-key needs a passphrase",
    );
}

#[test]
fn a_key_request_is_approved_only_in_its_time_and_under_a_plan_for_holders() {
    let fixture = ReshareFixture::new((2, 2), (2, 2));
    let approver = unknown_holder();
    let folder = CommandFolder::with_key(&approver);
    let mut plan = format!("{}\n[approval]\nm = 2\n", fixture.text);
    for (name, person) in [("other", &approver), ("yara", &unknown_holder())] {
        let key = person.public().sign_key;
        plan += &format!("[[approval.approvers]]\nname = \"{name}\"\nsign_key = \"{key}\"\n");
    }

    let approve = |created: u64, plan: &str| {
        let key_request = KeyRequest {
            authority: AuthorityIdHex::from_bytes([7; 32]),
            customer: "acme".to_owned(),
            key: VerifyingKey::from_raw(unknown_holder().public().sign_key.as_bytes()).unwrap(),
            roles: [KeyRole::Permit].into(),
            not_before: None,
            not_after: None,
            created,
            expires: created + 3600,
        };
        folder.write("order", key_request.to_text());
        folder.write("plan", plan);
        run_ceremony(folder.parse(&format!("approve @order --of @plan --out @ {WITH_KEY}")))
    };

    let now = unix_seconds();
    assert_refused(approve(now - 86_400, &plan), "*has expired");
    assert_refused(approve(now + 86_400, &plan), "*dated in the future");
    assert_refused(
        approve(now, &hsm_plan(&fixture)),
        "*does not list the approvers for key requests",
    );
    approve(now, &plan).unwrap();
}

#[test]
fn a_recovery_without_pins_must_be_asked_for() {
    let folder = CommandFolder::new();
    let line = "recover @plan --backup @backup --state-dir @state --hsm-config @hsm --out @out";
    assert_refused(run_ceremony(folder.parse(line)), "without --pins");
}

#[test]
fn a_remote_holder_answers_only_the_plan_and_the_change_that_was_reviewed() {
    let fixture = ReshareFixture::new((2, 2), (2, 2));
    let folder = CommandFolder::new();
    let mut request = fixture.request();

    folder.write("request", request.to_armour(ArmourKind::ReshareRequest));
    folder.write("plan", format!("{}# reviewed\n", fixture.text));
    let answer = |purpose: &str| {
        let line = format!("answer @request --purpose {purpose} --plan @plan {WITH_KEY}");
        let AnswerCommand::Answer(args) = folder.parse(&line);
        run_answer(args)
    };
    assert_refused(answer("reshare"), OTHER_PLAN);

    request.plan = hsm_plan(&fixture);
    request.proposal.proposal.manifest = request.chain.current().clone();
    request.shares.clear();
    folder.write("request", request.to_armour(ArmourKind::HsmRequest));
    folder.write("plan", format!("{}# reviewed\n", request.plan));
    assert_refused(answer("hsm-add"), OTHER_PLAN);

    folder.write("plan", &request.plan);
    assert_refused(answer("hsm-remove"), "*but you expected hsm-remove");
}

#[test]
fn holders_at_the_terminal_join_only_a_change_with_their_plan_and_its_manifest() {
    let claims = AuthorityClaims::honest();
    let join = |plan: &str, in_force: &[SignedManifest]| {
        let folder = CommandFolder::new();
        folder.write("plan", plan);
        folder.serve(claims.open_and_then(json!({ "chain": in_force })));
        run_ceremony(folder.parse("reshare @plan --out @out --socket @socket"))
    };

    let plan = &claims.request.plan;
    assert_refused(
        join(&format!("{plan}# reviewed\n"), &claims.chain[..1]),
        OTHER_PLAN,
    );
    assert_refused(
        join(plan, &claims.chain),
        "`succeeds` in the plan is not the hash of the current manifest",
    );
}

#[test]
fn a_change_of_hsms_goes_on_only_if_the_authority_opened_it_with_the_plan() {
    let fixture = ReshareFixture::new((2, 2), (2, 2));
    let add = |replies: Vec<Value>| {
        let folder = CommandFolder::with_key(&fixture.old.holders[0]);
        folder.write("plan", hsm_plan(&fixture));
        folder.serve([vec![Value::Null], replies].concat());
        let line = "add @plan --out @out --socket @socket --hsm-socket @hsm";
        run_hsm(folder.parse(&format!("{line} {WITH_KEY} {WITH_KEY}")))
    };

    let another = json!({ "chain": DtaWithHolders::new(2, 2).chain });
    assert_refused(
        add(vec![another]),
        "`succeeds` in the plan is not the hash of the current manifest",
    );

    let chain = json!({ "chain": fixture.old.chain });
    let opened = json!({
        "session": fixture.reshare.session().document(),
        "proposal": fixture.reshare.proposal(),
        "plan": hsm_plan(&fixture) + "# another\n",
        "approvals": [],
        "progress": { "signed": [], "missing": 2, "session": { "id": "", "expires": 0 } },
    });
    assert_refused(add(vec![chain.clone(), opened, chain]), OTHER_PLAN);
}

#[test]
fn a_visit_opens_the_key_only_for_a_request_that_passes_the_checks_without_it() {
    #[derive(clap::Subcommand)]
    enum Command {
        Answer(AnswerArgs),
    }

    let mut fixture = ReshareFixture::new((2, 2), (2, 2));
    let session = open_session_at(
        &fixture.old,
        fixture.opened,
        SessionPurpose::Reshare,
        wall_clock(),
    );
    fixture.reshare = propose_in(
        session,
        &fixture.old,
        &fixture.plan,
        &VerifiedApprovals::none(),
    );

    // The folder has no key file, so a request that passes leads to another error.
    let visit = |purpose: &str, change: fn(&mut ManifestChangeRequest)| {
        let mut request = fixture.request();
        change(&mut request);
        let folder = CommandFolder::new();
        folder.write("request", request.to_armour(ArmourKind::ReshareRequest));
        folder.write("plan", &fixture.text);

        let line = "answer @request @request --plan @plan --out @out --seen @seen";
        let Command::Answer(args) = folder.parse(&format!("{line} --purpose {purpose} {WITH_KEY}"));
        run_answer(args)
    };

    let refusal = "answered 0 of 2";
    let passed = visit("reshare", |_| {}).unwrap_err();
    assert!(!passed.to_string().starts_with(refusal), "{passed}");

    assert_refused(visit("unlock", |_| {}), refusal);
    assert_refused(
        visit("reshare", |it| it.session.signature.0[0] ^= 1),
        refusal,
    );
    assert_refused(
        visit("reshare", |it| it.proposal.signature.0[0] ^= 1),
        refusal,
    );
    assert_refused(
        visit("reshare", |it| it.plan.push_str("# another")),
        refusal,
    );
}

#[test]
fn a_commit_counts_only_if_the_authority_switched_to_the_signed_manifest() {
    let commit = |claims: &AuthorityClaims| {
        let folder = CommandFolder::new();
        folder.serve(claims.open_and_then(claims.papers()));
        run_ceremony(folder.parse("reshare --commit --out @out --socket @socket"))
    };

    let rows: &[RefusalCase<AuthorityClaims>] = &[
        ("manifest 2 is invalid", |it| {
            it.chain[1].signatures.truncate(1)
        }),
        ("the authority switched", |it| it.chain.truncate(1)),
        ("the authority switched", |it| {
            it.request.chain = DtaWithHolders::new(2, 2).chain
        }),
        ("*changed after signing", |it| {
            it.transcript.transcript.tool.push('!')
        }),
        ("plan:", |it| it.request.plan.push_str("# another\n")),
    ];
    assert_each_refused(&AuthorityClaims::honest(), commit, rows);
}

#[test]
fn kept_papers_are_written_only_with_the_manifest_of_their_transcript() {
    let fetch = |claims: &AuthorityClaims| {
        let folder = CommandFolder::new();
        folder.serve(vec![claims.papers()]);
        run_ceremony(folder.parse("reshare --papers --out @out --socket @socket"))
    };

    let rows: &[RefusalCase<AuthorityClaims>] = &[
        ("manifest 2 is invalid", |it| {
            it.chain[1].signatures.truncate(1)
        }),
        ("*that the authority does not have", |it| {
            it.chain.truncate(1)
        }),
    ];
    assert_each_refused(&AuthorityClaims::honest(), fetch, rows);
}

#[test]
fn a_change_is_verified_only_with_a_signed_chain_from_the_genesis() {
    let verify = |claims: &AuthorityClaims| {
        let folder = CommandFolder::new();
        folder.write("plan", &claims.request.plan);
        folder.write("transcript", claims.transcript.to_bytes());
        folder.write("1", claims.chain[0].to_json());
        folder.write("2", claims.chain[1].to_json());
        run_ceremony(
            folder
                .parse("verify --plan @plan --transcript @transcript --manifest @1 --manifest @2"),
        )
    };

    let rows: &[RefusalCase<AuthorityClaims>] = &[
        ("*is not the D-TA's first (genesis) manifest", |it| {
            it.chain.reverse()
        }),
        ("the manifest does not verify", |it| {
            it.chain[1].signatures.truncate(1)
        }),
        ("*changed after signing", |it| {
            it.transcript.transcript.tool.push('!')
        }),
    ];
    assert_each_refused(&AuthorityClaims::honest(), verify, rows);
}

/// What an authority says about a reshare, before and after the commit.
#[derive(Clone)]
struct AuthorityClaims {
    request: ManifestChangeRequest,
    chain: Vec<SignedManifest>,
    transcript: SignedReshareTranscript,
}

impl AuthorityClaims {
    fn honest() -> Self {
        let mut fixture = ReshareFixture::new((2, 2), (2, 2));
        let request = fixture.request();
        for number in [1, 2] {
            fixture.consent(number);
            let confirmation = fixture.confirmation_of(number);
            fixture.reshare.confirm(&confirmation).unwrap();
        }

        let (transcript, successor) = fixture.transcript();
        Self {
            request,
            chain: successor.chain.manifests().to_vec(),
            transcript,
        }
    }

    /// The replies that describe the open reshare, followed by `next`.
    fn open_and_then(&self, next: Value) -> Vec<Value> {
        let request = &self.request;
        let session = json!({ "id": "", "expires": 0 });
        let open = json!({
            "session": request.session,
            "proposal": request.proposal,
            "shares": request.shares,
            "plan": request.plan,
            "approvals": [],
            "progress": { "consented": [], "confirmed": [], "waivers": [], "session": session },
        });
        vec![open, json!({ "chain": request.chain }), next]
    }

    fn papers(&self) -> Value {
        json!({ "chain": self.chain, "transcript": self.transcript, "destroyed": [] })
    }
}

/// The files of a command.
struct CommandFolder(tempfile::TempDir);

impl CommandFolder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// A folder with the files that [`WITH_KEY`] names.
    fn with_key(key: &HolderSecrets) -> Self {
        let folder = Self::new();
        let text = "a passphrase for tests";
        let passphrase = Passphrase::existing(text.into()).unwrap();
        let (file, _) = key
            .write_with_cheap_kdf(folder.0.path(), &passphrase)
            .unwrap();

        folder.write("key", std::fs::read(file).unwrap());
        folder.write("passphrase", text);
        folder
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        files::replace(
            &self.0.path().join(name),
            bytes.as_ref(),
            FileVisibility::Secret,
        )
        .unwrap();
    }

    fn serve(&self, replies: Vec<Value>) {
        mock_authority(&self.0.path().join("socket"), replies);
    }

    /// Parses a command line in which `@NAME` stands for a file in this folder.
    fn parse<C: Subcommand>(&self, line: &str) -> C {
        let folder = format!("{}/", self.0.path().display());
        let words = line.split(' ').map(|word| word.replace('@', &folder));
        let command = C::augment_subcommands(clap::Command::new("dta").no_binary_name(true));
        C::from_arg_matches(&command.try_get_matches_from(words).unwrap()).unwrap()
    }
}

fn hsm_plan(fixture: &ReshareFixture) -> String {
    let current = fixture.old.chain.current();
    let template = HsmTemplateInput {
        authority: &current.authority,
        succeeds: &current.hash(),
        change: HsmChangeKind::Add,
        token: &fixture.plan.token,
        approvers: &[],
    };
    hsm_template(template).unwrap()
}
