//! A group serves while any t parties are honest, and the others are named.

use client::{
    Client, ClientError, Config, DayRange, DeviceTickets, DtaError, DtaSelection, TicketRequest,
};
use mpin::group::LagrangeWeight;
use mpin::{Day, Identity, IdentityPoint, MasterSecret, PermitPoint, Suite};
use wire::api::{IdentityHex, PermitDate, RevocationInfo};
use wire::sealed::RecipientKey;
use wire::ticket::TicketGrant;
use wire::{Problem, ProblemType};

use crate::server::{DtaMisbehaviour, InjectedFailure, TestDta, TestDtaSetup};
use crate::{ALICE, CustomerFixture, dta_error};

const NAMES: [&str; 4] = ["alpha", "beta", "gamma", "delta"];

struct DtaGroupFixture {
    customer: CustomerFixture,
    whole: MasterSecret,
    dtas: Vec<TestDta>,
    config: String,
}

impl DtaGroupFixture {
    /// Any two parties. Each member has one of these numbers.
    async fn of(numbers: &[u8]) -> Self {
        let customer = CustomerFixture::new();
        let whole = <MasterSecret>::random().unwrap();
        let parts = whole.deal(&LagrangeWeight::one(), 2, 4).unwrap().values;
        let mut dtas = Vec::new();
        for (name, number) in NAMES.into_iter().zip(numbers) {
            let master =
                MasterSecret::from_be_bytes(&parts[usize::from(*number) - 1].to_be_bytes())
                    .unwrap();
            dtas.push(
                customer
                    .dta(TestDtaSetup {
                        master,
                        ..TestDtaSetup::named(name)
                    })
                    .await,
            );
        }
        // No test waits for this timeout: a call that needed a silent member would hang.
        let mut config = customer
            .config(&Vec::from_iter(&dtas))
            .replace("timeout_seconds = 2", "timeout_seconds = 50");
        for (name, number) in NAMES.into_iter().zip(numbers) {
            config = config.replace(
                &format!("name = \"{name}\"\n"),
                &format!("name = \"{name}\"\nnumber = {number}\n"),
            );
        }
        config += &format!(
            "[group]\nthreshold = 2\ncommitment = \"{}\"\n",
            whole.commitment()
        );
        Self {
            customer,
            whole,
            dtas,
            config,
        }
    }

    fn client(&self) -> Client {
        self.customer.try_client(&self.config).unwrap()
    }

    async fn gives_the_whole_share(&self, client: &Client) {
        let issued = client
            .client_share(&ALICE, None, DtaSelection::All)
            .await
            .unwrap();
        let point = IdentityPoint::hash(Suite::Ro, &Identity::from_bytes(*ALICE.as_bytes()));
        assert_eq!(
            issued.share.to_compressed(),
            self.whole.client_share(&point).to_compressed()
        );
        assert_eq!(
            (issued.commitment, issued.keys.len()),
            (self.whole.commitment(), self.dtas.len())
        );
    }

    /// Nine identities for 31 days are two chunks.
    async fn gives_the_whole_permits(&self, client: &Client) {
        let people = Vec::from_iter((0..9).map(|n| IdentityHex::from_bytes([n; 32])));
        let days = DayRange {
            from: day(20_777),
            days: 31,
        };
        let permits = client
            .time_permits(&people, days, None, DtaSelection::All)
            .await
            .unwrap()
            .share;
        assert_eq!(permits.len(), 9 * 31);
        for one in [&permits[0], &permits[278]] {
            let identity = Identity::from_bytes(*one.identity.as_bytes());
            let point = PermitPoint::hash(Suite::Ro, Day::new(one.day.day_number()), &identity);
            assert_eq!(
                one.permit.to_compressed(),
                self.whole.time_permit(&point).to_compressed()
            );
        }
    }
}

const PATIENT: client::DeviceShareOptions = client::DeviceShareOptions {
    proof: mpin::ProofVersion::V1,
    is_patient: true,
};

fn day(number: u32) -> PermitDate {
    PermitDate::from_day_number(number).unwrap()
}

#[tokio::test]
async fn each_member_in_turn_may_hang_be_sealed_or_lie_and_is_named() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    for dta in &group.dtas {
        for (misbehaviour, said) in [
            (DtaMisbehaviour::Silent, "has not answered yet"),
            (DtaMisbehaviour::Sealed, "is locked (sealed)"),
            (
                DtaMisbehaviour::OtherSecret,
                "does not match the pinned commitment",
            ),
            (DtaMisbehaviour::Unsigned, "cannot be trusted"),
            (DtaMisbehaviour::OtherCheckpoint, "failed verification"),
            (
                DtaMisbehaviour::OtherNodeKey,
                "not signed by the pinned node key",
            ),
            (DtaMisbehaviour::Endless, "is longer than"),
        ] {
            dta.misbehave(misbehaviour);
            let client = group.client();
            group.gives_the_whole_share(&client).await;
            let is_named = |troubles: Vec<(String, String)>| matches!(&troubles[..], [(name, trouble)] if name == dta.name && trouble.contains(said));
            let mut patience = 0..100;
            while !is_named(client.troubles().await) {
                assert!(
                    patience.next().is_some(),
                    "{misbehaviour:?}: {:?}",
                    client.troubles().await
                );
            }
            let server = client.server_share(None, DtaSelection::All).await.unwrap();
            server.share.verify(&group.whole.commitment()).unwrap();
            assert!(client.authorities(DtaSelection::All).await.unwrap().len() >= 2);
        }
        dta.misbehave(DtaMisbehaviour::None);
    }
}

#[tokio::test]
async fn a_member_that_answers_but_does_not_issue_is_named_until_it_issues() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    let client = group.client();
    let recipient = RecipientKey::derive(&[7; 32]).public();
    // These calls wait for every member.
    let issue = || client.sealed_client_shares_for(&ALICE, recipient, PATIENT);
    group.dtas[2].misbehave(DtaMisbehaviour::Refuse);
    issue().await.unwrap();
    group.dtas[2].misbehave(DtaMisbehaviour::None);
    group.dtas[0].misbehave(DtaMisbehaviour::Refuse);
    client.authorities(DtaSelection::All).await.unwrap();
    assert!(
        client
            .troubles()
            .await
            .iter()
            .any(|(dta, _)| dta == "gamma")
    );
    issue().await.unwrap();
    assert!(
        client
            .troubles()
            .await
            .iter()
            .all(|(dta, _)| dta != "gamma")
    );
}

#[tokio::test]
async fn two_machines_of_one_party_count_once() {
    let group = DtaGroupFixture::of(&[1, 1, 2]).await;
    group.dtas[0].misbehave(DtaMisbehaviour::Silent);
    group.gives_the_whole_share(&group.client()).await;
    group.dtas[2].misbehave(DtaMisbehaviour::Refuse);
    let error = group
        .client()
        .client_share(&ALICE, None, DtaSelection::All)
        .await
        .unwrap_err();
    assert!(
        matches!(&error, ClientError::Dta { dta, source } if dta == "gamma" && matches!(**source, DtaError::Refused(_)))
    );
}

#[tokio::test]
async fn calls_do_not_pile_up_at_a_member_that_hangs_but_it_is_asked_when_it_is_needed() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    let client = group.client();
    client
        .client_share(&ALICE, None, DtaSelection::One("gamma"))
        .await
        .unwrap();
    group.dtas[2].misbehave(DtaMisbehaviour::Silent);
    for _ in 0..150 {
        group.gives_the_whole_share(&client).await;
    }
    // 64 are abandoned there. A few more go to it if the others are slow.
    assert!(group.dtas[2].calls() < 120, "{}", group.dtas[2].calls());
    group.dtas[2].misbehave(DtaMisbehaviour::None);
    group.dtas[0].misbehave(DtaMisbehaviour::Silent);
    group.gives_the_whole_share(&client).await;
}

#[tokio::test]
async fn sealed_shares_come_from_t_parties_at_least_and_from_all_for_the_patient() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    let client = group.client();
    let recipient = RecipientKey::derive(&[7; 32]).public();
    assert_eq!(
        client
            .sealed_client_shares_for(&ALICE, recipient, PATIENT)
            .await
            .unwrap()
            .len(),
        3
    );
    group.dtas[1].misbehave(DtaMisbehaviour::Silent);
    let shares = client
        .sealed_client_shares(&ALICE, recipient)
        .await
        .unwrap();
    assert!(shares.iter().map(|share| &share.dta).eq(["alpha", "gamma"]));
}

#[tokio::test]
async fn a_revocation_is_in_force_once_the_parties_without_it_are_too_few() {
    let client = DtaGroupFixture::of(&[1, 1, 2, 3]).await.client();
    let in_force = |days: [Option<u32>; 4]| {
        let answer = |from| RevocationInfo {
            identity: ALICE,
            effective_from: day(from),
            revoked_at: 0,
            not_enforced_against: Vec::new(),
        };
        let answers = NAMES.into_iter().zip(days).map(|(name, from)| {
            (
                name.to_owned(),
                from.map(answer).ok_or(ClientError::Permits),
            )
        });
        client
            .group()
            .unwrap()
            .in_force(&Vec::from_iter(answers))
            .map(PermitDate::day_number)
    };
    assert_eq!(in_force([Some(1), Some(7), Some(5), Some(9)]), Some(7));
    assert_eq!(in_force([Some(1), None, Some(5), Some(9)]), Some(9));
    assert_eq!(in_force([Some(1), None, Some(5), None]), None);
}

#[tokio::test]
async fn a_file_that_is_no_group_is_refused_with_the_reason() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    let whole = group.whole.commitment().to_string();
    let part = group.dtas[2].commitment.to_string();
    let other = <MasterSecret>::random().unwrap().commitment().to_string();
    let table = &group.config[group.config.find("[group]").unwrap()..];
    for (from, to, said) in [
        (
            "threshold = 2",
            "threshold = 4",
            "the threshold is 4, but must be between 2 and the number of parties (3)",
        ),
        (
            "threshold = 2",
            "threshold = 3",
            "fewer parties than the threshold",
        ),
        (
            "threshold = 2",
            "treshold = 2",
            "unknown key `group.treshold`",
        ),
        (
            "number = 2\n",
            "",
            "`dta beta: number`: every member of a group needs a party number",
        ),
        ("number = 2", "number = 4", "no member has party number 2"),
        (
            "number = 3",
            "number = 2",
            "the members with party number 2 have different commitments",
        ),
        (&part, &other, "the commitments of party 3 and"),
        (&whole, &other, "does not produce the group's"),
        (&whole, "00", "`group.commitment`"),
        (
            &format!("RO\"\ncommitment = \"{part}"),
            &format!("NU\"\ncommitment = \"{part}"),
            "have the same suite",
        ),
        (
            table,
            "",
            "`group`: is missing, but a D-TA has a party `number`",
        ),
        (
            "[group]",
            "[together.x]\nalpha = \"k1\"\n[group]",
            "`together`: cannot be used with [group]",
        ),
        (
            "[group]",
            &format!("[dta.keys.k2]\nsuite = \"RO\"\ncommitment = \"{other}\"\n[group]"),
            "must have exactly one key",
        ),
    ] {
        let error = Config::parse(
            &group.config.replace(from, to),
            group.customer.directory.path(),
        )
        .unwrap_err();
        assert!(error.to_string().contains(said), "{to}: {error}");
    }
}

#[tokio::test]
async fn neither_answers_nor_tickets_of_one_party_reach_the_threshold() {
    let mut group = DtaGroupFixture::of(&[1, 1, 2]).await;
    group.config = group
        .config
        .replace("number =", "customer = \"acme\"\nnumber =");
    let client = group.client();
    let device = RecipientKey::derive(&[7; 32]);

    // This trick delays gamma, so both machines of the first party answer before it.
    group.dtas[2].misbehave(DtaMisbehaviour::GrowingLog);
    group.gives_the_whole_share(&client).await;

    group.dtas[2].misbehave(DtaMisbehaviour::Refuse);
    let survey = client
        .survey(DtaSelection::All, &[], client::SurveyWait::No)
        .await;
    for error in [
        survey.unwrap().answered().err(),
        client
            .client_share(&ALICE, None, DtaSelection::All)
            .await
            .err(),
        client
            .sealed_client_shares(&ALICE, device.public())
            .await
            .err(),
    ] {
        assert_eq!(error.unwrap().to_string(), "D-TA gamma");
    }

    let ticket_request = TicketRequest {
        grant: TicketGrant::ClientShare,
        identity: ALICE,
        recipient: device.public(),
        seconds: 60,
    };
    let all = client.tickets(&ticket_request, DtaSelection::All).unwrap();
    let two = DeviceTickets::parse(&format!("{}\n{}", all[0].1, all[1].1), device).unwrap();
    let redeemed = client.redeem_client_share(&two, &ALICE, None, DtaSelection::All);
    assert_eq!(
        redeemed.await.unwrap_err().to_string(),
        "there is no ticket for D-TA gamma"
    );
}

#[tokio::test]
async fn one_members_word_that_an_identity_is_revoked_ends_the_call() {
    let group = DtaGroupFixture::of(&[1, 2, 3]).await;
    let client = group.client();
    client
        .server_share(None, DtaSelection::One("alpha"))
        .await
        .unwrap();
    let revoked = Problem::new(ProblemType::Revoked, "no");
    group.dtas[0].fail_next(vec![InjectedFailure::Signed(revoked)]);
    group.dtas[1].misbehave(DtaMisbehaviour::Silent);

    let error = dta_error(client.client_share(&ALICE, None, DtaSelection::All).await);
    assert_eq!(error.to_string(), "revoked: no");
    // Had the call waited for beta, beta would have timed out.
    let troubles = client.troubles().await;
    assert!(
        troubles
            .iter()
            .all(|(_, trouble)| trouble == "has not answered yet"),
        "{troubles:?}"
    );
}

#[tokio::test]
async fn a_members_permit_outside_the_subgroup_is_its_own_failure_before_any_sum() {
    let group = DtaGroupFixture::of(&[1, 2]).await;
    let client = group.client();
    group.dtas[0].misbehave(DtaMisbehaviour::OutsideTheGroup);

    let people = &crate::chunks::nine_identities()[..3];
    let permits = client.time_permits(people, crate::chunks::a_month(), None, DtaSelection::All);
    assert!(matches!(dta_error(permits.await), DtaError::Share(_)));
    let troubles = client.troubles().await;
    assert!(
        troubles.iter().any(|(dta, _)| dta == "alpha"),
        "{troubles:?}"
    );
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn permits_go_on_without_a_member_that_fails_before_or_in_the_middle_of_its_reply() {
        let group = DtaGroupFixture::of(&[1, 2, 3]).await;
        for (dta, misbehaviour) in group.dtas.iter().zip([
            DtaMisbehaviour::Cut,
            DtaMisbehaviour::OtherPerson,
            DtaMisbehaviour::Silent,
        ]) {
            dta.misbehave(misbehaviour);
            group.gives_the_whole_permits(&group.client()).await;
            dta.misbehave(DtaMisbehaviour::None);
        }
        group.dtas[0].misbehave(DtaMisbehaviour::OutsideTheGroup);
        group.gives_the_whole_permits(&group.client()).await;
        // With no party to spare, the one that was cut short is asked again.
        group.dtas[0].misbehave(DtaMisbehaviour::CutOnce);
        group.dtas[1].misbehave(DtaMisbehaviour::Sealed);
        group.gives_the_whole_permits(&group.client()).await;
    }
}
