//! One act ends a stolen device, with all that its thief has made of it.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::Value;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains, assert_refusal, code_in,
    text_of,
};
use super::flow_helpers::full_instance;
use crate::administration::AdminUserRequest;
use crate::api::PinPurpose;
use crate::help_desk::HelpDeskChange;
use crate::ids::{DeviceId, InvitedBy, UserId};
use crate::invitations::Invitation;
use crate::outbox::MailerScope;
use crate::records::UserUpdate;
use crate::{DeviceEndReason, LoginRefusal, Result, SecretText};

/// The label of the device that is stolen.
const STOLEN: &str = "My phone";
/// The labels that a thief chooses from. A browser draws the second like the first.
const LABELS: [&str; 3] = [STOLEN, "My  phone", "another"];

impl LoginFixture {
    fn first_device(&self, label: &str) -> TestPhone {
        let code = self.invite("ann");
        self.finish_enrolment(self.user("ann").id, &code, label)
            .unwrap()
    }

    fn add_labelled(&self, from: &TestPhone, label: &str) -> Result<TestPhone> {
        let made = self.type_pin(from, RIGHT_PIN, PinPurpose::AddDevice)?;
        self.finish_enrolment(from.name.user(), &made.accepted.code.unwrap(), label)
    }

    fn finish_enrolment(&self, user: UserId, code: &SecretText, label: &str) -> Result<TestPhone> {
        let device = self.claim_with_label(user, code, label)?;
        self.type_pin(&device, RIGHT_PIN, SIGN_IN).map(|_| device)
    }

    /// A change of PIN if the label stays, and otherwise a replacement.
    fn succeed(&self, old: &TestPhone, label: &str) -> Result<TestPhone> {
        let new = self.add_labelled(old, label)?;
        self.remove_at(&new, old.name.id(), false, &[])
            .map(|()| new)
    }

    fn remove_at(
        &self,
        acting: &TestPhone,
        device: DeviceId,
        lost: bool,
        keep: &[&TestPhone],
    ) -> Result<()> {
        let purpose = PinPurpose::Remove {
            devices: vec![device],
            lost,
            keep: keep.iter().map(|one| one.name.id()).collect(),
        };
        self.type_pin(acting, RIGHT_PIN, purpose).map(drop)
    }

    fn join_administrators(&self, name: &str) {
        let person = UserUpdate {
            groups: Some(vec!["root".to_owned()]),
            ..UserUpdate::named(name)
        };
        self.login().save_user(&person).unwrap();
    }

    fn at_console(
        &self,
        acting: &TestPhone,
        name: &str,
        change: &HelpDeskChange,
    ) -> Result<Option<Invitation>> {
        let token = self.console_token(&self.sign_in(acting));
        let user = self.user(name).id;
        self.login()
            .change_user_as_member(self.member_credentials(&token), user, change)
    }

    fn invite_from(&self, acting: &TestPhone, name: &str, label: &str) -> Result<TestPhone> {
        let invite = HelpDeskChange::Invite { by_mail: false };
        let made = self.at_console(acting, name, &invite)?.unwrap();
        self.finish_enrolment(made.user.id, &code_in(&made.url), label)
    }

    fn revoke_as_operator(&self, device: &TestPhone) {
        let login = self.login();
        let user = login.store.user(device.name.user()).unwrap();
        let wanted = [device.name.id().to_string()];
        login.revoke(&user, &wanted, DeviceEndReason::Lost).unwrap();
    }

    fn works(&self, device: &TestPhone) -> bool {
        self.login()
            .check_named_device(&self.settings.master, &device.name)
            .is_ok()
    }

    fn label_of(&self, device: &TestPhone) -> String {
        self.login()
            .store
            .device(device.name.id())
            .unwrap()
            .unwrap()
            .label
    }

    /// The labels of the devices that Ann sees, oldest first.
    fn shown_labels(&self) -> Vec<String> {
        let mut devices = self.login().devices(self.user("ann").id).unwrap();
        devices.retain(|one| one.state.is_shown_to_owner());
        devices.into_iter().map(|one| one.label).collect()
    }

    fn to_review(&self) -> Vec<String> {
        let owners = self.login().users_to_review().unwrap();
        let devices = owners.into_iter().flat_map(|(_, devices)| devices);
        devices
            .filter(|one| one.needs_review)
            .map(|one| one.label)
            .collect()
    }
}

#[derive(Clone, Debug)]
enum DeviceAction {
    Add,
    Replace,
    ChangePin,
    Renew,
    /// A report of a loss keeps every other device of whoever makes it.
    Remove {
        other: Index,
        lost: bool,
    },
    /// The rest happen in the console. Only a thief invites somebody other than Ann.
    Invite(&'static str),
    Keep(Index),
    RemoveUser,
}

#[derive(Clone, Debug)]
struct HistoryStep {
    by_thief: bool,
    device: Index,
    action: DeviceAction,
    /// For a new device of the thief.
    label: &'static str,
}

#[derive(Clone, Copy, Debug)]
enum Reporter {
    /// The owner, with the list that she loaded before the theft.
    OldList,
    /// The owner, who picks the device by its label.
    NewList,
    Operator,
    HelpDesk,
}

fn history_step() -> impl Strategy<Value = HistoryStep> {
    let action = prop_oneof![
        3 => Just(DeviceAction::Add),
        2 => Just(DeviceAction::Replace),
        2 => Just(DeviceAction::ChangePin),
        1 => Just(DeviceAction::Renew),
        4 => any::<(Index, bool)>().prop_map(|(other, lost)| DeviceAction::Remove { other, lost }),
        5 => select(&["ann", "bob", "mallory"][..]).prop_map(DeviceAction::Invite),
        1 => any::<Index>().prop_map(DeviceAction::Keep),
        1 => Just(DeviceAction::RemoveUser),
    ];
    let step = (
        prop::bool::weighted(0.8),
        any::<Index>(),
        action,
        select(&LABELS[..]),
    );
    step.prop_map(|(by_thief, device, action, label)| HistoryStep {
        by_thief,
        device,
        action,
        label,
    })
}

/// Who has which device. Ann, Bob and Mallory are administrators. The test knows who is the thief, and the login
/// service does not.
struct Theft {
    fixture: LoginFixture,
    owners: Vec<TestPhone>,
    /// The first is the stolen device.
    thiefs: Vec<TestPhone>,
}

impl Theft {
    fn new(stolen_came_first: bool) -> Self {
        let fixture = full_instance();
        let labels = if stolen_came_first {
            [STOLEN, "laptop"]
        } else {
            ["laptop", STOLEN]
        };
        let first = fixture.first_device(labels[0]);
        for name in ["ann", "bob"] {
            fixture.join_administrators(name);
        }
        let second = fixture.add_labelled(&first, labels[1]).unwrap();
        let (stolen, laptop) = if stolen_came_first {
            (first, second)
        } else {
            (second, first)
        };
        Self {
            fixture,
            owners: vec![laptop],
            thiefs: vec![stolen],
        }
    }

    /// A step does nothing if its person has no device left, or if the login service refuses it.
    fn take(&mut self, step: &HistoryStep) -> Option<()> {
        let fixture = &self.fixture;
        let own = if step.by_thief {
            &self.thiefs
        } else {
            &self.owners
        };
        let working = Vec::from_iter(own.iter().filter(|one| fixture.works(one)));
        let device = *working.get(step.device.index(working.len().max(1)))?;
        let label = if step.by_thief { step.label } else { "own" };

        let new = match &step.action {
            DeviceAction::Add => fixture.add_labelled(device, label).unwrap(),
            DeviceAction::Replace => fixture.succeed(device, label).unwrap(),
            DeviceAction::ChangePin => fixture.succeed(device, &fixture.label_of(device)).unwrap(),
            DeviceAction::Renew if fixture.login().was_renewed(device.name.id()).unwrap() => {
                return None;
            }
            DeviceAction::Renew => fixture.replace_device(device, PinPurpose::Renew),
            DeviceAction::Remove { other, lost } => {
                let mut all = Vec::from_iter(self.owners.iter().chain(&self.thiefs));
                all.retain(|one| one.name.user() == device.name.user());
                let gone = other.get(&all).name.id();
                fixture.remove_at(device, gone, *lost, &working).unwrap();
                return None;
            }
            DeviceAction::Invite(name) => {
                let name = if step.by_thief { name } else { "ann" };
                fixture.join_administrators(name);
                fixture.invite_from(device, name, label).ok()?
            }
            DeviceAction::Keep(other) => {
                let kept = other.get(&working);
                let name = fixture.login().store.user(kept.name.user()).unwrap().name;
                let keep = HelpDeskChange::Keep(kept.name.id().to_string());
                fixture.at_console(device, &name, &keep).ok()?;
                return None;
            }
            DeviceAction::RemoveUser => {
                let mallory = fixture.login().find_user("mallory").unwrap()?.id;
                let token = fixture.console_token(&fixture.sign_in(device));
                let credentials = fixture.member_credentials(&token);
                let login = fixture.login();
                login
                    .administer_user(credentials, mallory, &AdminUserRequest::Remove, None)
                    .ok()?;
                return None;
            }
        };

        let own = if step.by_thief {
            &mut self.thiefs
        } else {
            &mut self.owners
        };
        own.push(new);
        Some(())
    }

    /// Tokens and an open code from each of the thief's devices that works as Ann's.
    fn loot(&self) -> Vec<(Value, SecretText)> {
        let fixture = &self.fixture;
        let mut loot = Vec::new();
        let ann = fixture.user("ann").id;
        for device in self
            .thiefs
            .iter()
            .filter(|one| one.name.user() == ann && fixture.works(one))
        {
            let tokens = fixture.tokens(&fixture.sign_in(device), "shop", "openid offline_access");
            let made = fixture.type_pin(device, RIGHT_PIN, PinPurpose::AddDevice);
            loot.push((tokens, made.unwrap().accepted.code.unwrap()));
        }
        loot
    }

    /// The one act, with its defaults.
    fn report(&self, reporter: Reporter) {
        let fixture = &self.fixture;
        let ann = fixture.user("ann");
        let stolen = self.thiefs[0].name.id();
        let in_hand = self.owners.iter().rfind(|one| fixture.works(one));

        let mut namesakes = fixture.login().devices(ann.id).unwrap();
        namesakes
            .retain(|one| one.state.is_shown_to_owner() && one.label.replace("  ", " ") == STOLEN);

        match (reporter, in_hand, &namesakes[..]) {
            (Reporter::NewList, Some(acting), [only]) => {
                fixture.remove_at(acting, only.identity, true, &[]).unwrap();
                assert!(fixture.works(acting));
            }
            (Reporter::OldList | Reporter::NewList, Some(acting), _) => {
                fixture.remove_at(acting, stolen, true, &[]).unwrap();
                assert!(fixture.works(acting));
            }
            (Reporter::HelpDesk, ..) => {
                let hedy = fixture.enrol_user("hedy", &["root"]);
                let change = HelpDeskChange::Revoke {
                    device: stolen.to_string(),
                    lost: true,
                    keep: Vec::new(),
                };
                fixture.at_console(&hedy, "ann", &change).unwrap();
            }
            // The thief may have removed all of the owner's devices.
            _ => fixture.revoke_as_operator(&self.thiefs[0]),
        }
    }
}

#[test]
fn the_acting_device_stays_with_what_was_added_from_it_and_another_only_on_purpose() {
    let fixture = LoginFixture::new();
    let phone = fixture.first_device("phone");
    let laptop = fixture.add_labelled(&phone, "laptop").unwrap();
    fixture.add_labelled(&laptop, "desktop").unwrap();
    let laptop = fixture.replace_device(&laptop, PinPurpose::Renew);
    let tablet = fixture.add_labelled(&phone, "tablet").unwrap();
    let tablet = fixture.replace_device(&tablet, PinPurpose::Renew);
    let others = [&phone, &tablet].map(|from| fixture.add_labelled(from, "other").unwrap());

    let account = fixture
        .login()
        .account(&fixture.sign_in(&laptop))
        .unwrap()
        .unwrap();
    let shown = [&tablet, &others[0], &others[1]].map(|one| one.name.id());
    assert_eq!(account.ending_with[&phone.name.id()], shown);

    fixture
        .remove_at(&laptop, phone.name.id(), true, &[&tablet])
        .unwrap();
    assert_eq!(fixture.shown_labels(), ["desktop", "laptop", "tablet"]);
    assert!(fixture.works(&tablet) && fixture.to_review().is_empty());
}

#[test]
fn a_lost_device_takes_the_line_of_an_ended_ancestor_but_not_of_one_that_has_a_new_key() {
    for (has_ended, left) in [(false, &["tablet", "laptop"][..]), (true, &[])] {
        let fixture = LoginFixture::new();
        let laptop = fixture.first_device("laptop");
        let lost = fixture.add_labelled(&laptop, "phone").unwrap();
        fixture.add_labelled(&laptop, "tablet").unwrap();
        match has_ended {
            true => fixture.succeed(&laptop, "laptop").unwrap(),
            false => fixture.replace_device(&laptop, PinPurpose::Renew),
        };

        let lost = [lost.name.id().to_string()];
        let (login, ann) = (fixture.login(), fixture.user("ann"));
        let both = login.revoke_except(&ann, &lost, DeviceEndReason::Lost, &lost, None);
        assert_error_contains(both, "both revoked and kept");
        login.revoke(&ann, &lost, DeviceEndReason::Lost).unwrap();
        assert_eq!(fixture.shown_labels(), left);
    }
}

#[test]
fn a_device_that_was_kept_stays_kept_until_it_is_lost_itself() {
    let fixture = full_instance();
    let hedy = fixture.enrol_user("hedy", &["desk"]);
    let phone = fixture.first_device("phone");
    let laptop = fixture.add_labelled(&phone, "laptop").unwrap();
    let revoke = HelpDeskChange::Revoke {
        device: "phone".to_owned(),
        lost: true,
        keep: vec!["laptop".to_owned()],
    };
    fixture.at_console(&hedy, "ann", &revoke).unwrap();
    let [next, _] = ["next", "desktop"].map(|label| fixture.add_labelled(&laptop, label).unwrap());

    let ending_with = fixture
        .login()
        .devices_ending_with(phone.name.user())
        .unwrap();
    assert_eq!(Vec::from_iter(ending_with.into_keys()), [laptop.name.id()]);
    fixture.revoke_as_operator(&phone);
    fixture.revoke_as_operator(&next);
    assert_eq!(fixture.shown_labels(), ["laptop", "desktop"]);

    fixture.revoke_as_operator(&laptop);
    assert!(fixture.shown_labels().is_empty());
}

#[test]
fn another_users_device_from_a_lost_one_needs_review_and_grants_nothing_until_it_is_kept() {
    let fixture = full_instance();
    let phone = fixture.first_device("phone");
    let laptop = fixture.add_labelled(&phone, "laptop").unwrap();
    for name in ["ann", "bob", "cy"] {
        fixture.join_administrators(name);
    }
    fixture.invite_from(&phone, "ann", "thief").unwrap();
    fixture.invite_from(&laptop, "cy", "trusted").unwrap();
    let bob = fixture.invite_from(&phone, "bob", "doubted").unwrap();
    let invite = HelpDeskChange::Invite { by_mail: false };
    let stocked = fixture.at_console(&bob, "cy", &invite).unwrap().unwrap();

    fixture
        .remove_at(&laptop, phone.name.id(), true, &[])
        .unwrap();
    assert_eq!(fixture.shown_labels(), ["laptop"]);
    assert_eq!(fixture.to_review(), ["doubted"]);
    assert_refusal(
        fixture.claim(&code_in(&stocked.url)),
        LoginRefusal::UnknownCode,
    );
    assert_error_contains(fixture.at_console(&bob, "ann", &invite), "needs review");

    let keep = HelpDeskChange::Keep("doubted".to_owned());
    fixture.at_console(&laptop, "bob", &keep).unwrap();
    fixture
        .remove_at(&laptop, phone.name.id(), true, &[])
        .unwrap();
    assert!(fixture.to_review().is_empty());
    fixture.at_console(&bob, "ann", &invite).unwrap();
}

#[test]
fn a_thief_who_removes_the_devices_that_he_has_used_in_the_console_hides_nothing() {
    for wanted in [&["phone".to_owned()][..], &[]] {
        let fixture = full_instance();
        let phone = fixture.first_device("phone");
        for name in ["ann", "bob", "cy"] {
            fixture.join_administrators(name);
        }
        let bob = fixture.invite_from(&phone, "bob", "removed").unwrap();
        fixture.invite_from(&phone, "cy", "doubted").unwrap();
        let invite = HelpDeskChange::Invite { by_mail: false };
        let stocked = fixture.at_console(&bob, "cy", &invite).unwrap().unwrap();
        for device in [&phone, &bob] {
            (fixture.remove_at(device, device.name.id(), false, &[])).unwrap();
        }

        let (login, ann) = (fixture.login(), fixture.user("ann"));
        login.revoke(&ann, wanted, DeviceEndReason::Lost).unwrap();
        assert_eq!(fixture.to_review(), ["doubted"]);
        assert_refusal(
            fixture.claim(&code_in(&stocked.url)),
            LoginRefusal::UnknownCode,
        );
    }
}

#[test]
fn only_the_database_has_a_members_device_and_an_earlier_row_has_none() {
    let earlier = format!("app:console/mail:{}:a: b", "1".repeat(32));
    let device = "2".repeat(64);
    let stored = format!("{earlier}\t{device}");

    for (text, parent) in [(&earlier, None), (&stored, device.parse().ok())] {
        let invited_by: InvitedBy = text.parse().unwrap();
        assert_eq!(invited_by.parent(), parent);
        assert_eq!(invited_by.to_stored(), *text);
        assert_eq!(invited_by.to_string(), earlier);
    }
}

#[test]
fn a_device_that_an_earlier_revocation_has_left_needs_review_and_cannot_vouch_for_itself() {
    let fixture = LoginFixture::new();
    let laptop = fixture.first_device("laptop");
    let phone = fixture.add_labelled(&laptop, "phone").unwrap();
    let tablet = fixture.add_labelled(&phone, "tablet").unwrap();
    let unknown = fixture.add_labelled(&tablet, "unknown").unwrap();
    fixture
        .login()
        .remove_or_revoke(phone.name.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_eq!(fixture.to_review(), ["tablet", "unknown"]);

    let keep = |acting, device: &TestPhone| {
        fixture.type_pin(
            acting,
            RIGHT_PIN,
            PinPurpose::Keep {
                device: device.name.id(),
            },
        )
    };
    assert_refusal(keep(&unknown, &unknown), LoginRefusal::Malformed);
    fixture
        .remove_at(&unknown, phone.name.id(), true, &[&tablet])
        .unwrap();
    fixture.succeed(&unknown, "unknown").unwrap();
    assert_eq!(fixture.to_review(), ["tablet", "unknown"]);

    // Keeping a device clears what it adds afterwards, and not what it has added before.
    keep(&laptop, &tablet).unwrap();
    fixture.add_labelled(&tablet, "later").unwrap();
    assert_eq!(fixture.to_review(), ["unknown"]);

    let ann = fixture.user("ann");
    fixture
        .login()
        .keep_devices(&ann, &["unknown".to_owned()], None)
        .unwrap();
    assert!(fixture.to_review().is_empty() && fixture.count_events("kept") == 2);
}

#[test]
fn a_change_of_pin_is_announced_as_one() {
    let fixture = LoginFixture::new();
    let laptop = fixture.first_device("laptop");
    let phone = fixture.add_labelled(&laptop, "phone").unwrap();
    let added_at = fixture.now.get();
    fixture.advance_clock(60);
    let changed = fixture.succeed(&phone, "phone").unwrap();

    let account = fixture.login().account(&fixture.sign_in(&changed));
    let account = account.unwrap().unwrap();
    assert_eq!(account.added_at[&changed.name.id()], added_at);
    assert_eq!(account.added_from[&changed.name.id()], "laptop");

    let news = fixture
        .type_pin(&laptop, RIGHT_PIN, SIGN_IN)
        .unwrap()
        .accepted;
    assert_eq!(
        (news.new_devices.len(), news.changed_pins),
        (2, vec![changed.name.id()])
    );

    let mut about_the_pin = 0;
    while let Some((_, email)) = fixture
        .login()
        .next_email(MailerScope::Announcements)
        .unwrap()
    {
        about_the_pin += u32::from(text_of(&email).0.contains("The PIN was changed on"));
    }
    assert_eq!(about_the_pin, 1);
}

#[test]
fn an_administrator_keeps_a_device_only_with_a_fresh_pin_and_never_their_own() {
    let fixture = full_instance();
    let ada = fixture.enrol_user("ada", &["root"]);
    let kim = fixture.enrol_user("kim", &[]);
    let token = fixture.console_token(&fixture.sign_in(&ada));
    let keep = |device: &TestPhone| {
        let change = HelpDeskChange::Keep(device.name.id().to_string());
        let credentials = fixture.member_credentials(&token);
        fixture
            .login()
            .change_user_as_member(credentials, device.name.user(), &change)
    };

    keep(&kim).unwrap();
    assert_error_contains(keep(&ada), "only somebody else can keep");
    fixture.advance_clock(crate::access::FRESH_PIN_WINDOW);
    assert_refusal(keep(&kim), LoginRefusal::StaleRequest);
}

#[test]
fn a_stolen_device_that_its_thief_has_ended_can_still_be_reported() {
    for (as_lost, by_owner) in [(true, false), (false, false), (true, true)] {
        let fixture = LoginFixture::new();
        let laptop = fixture.first_device("laptop");
        let phone = fixture.add_labelled(&laptop, "phone").unwrap();
        let phone = fixture.succeed(&phone, "phone").unwrap();
        fixture.add_labelled(&phone, "spare").unwrap();
        let tablet = fixture.add_labelled(&phone, "tablet").unwrap();
        (fixture.remove_at(&tablet, phone.name.id(), as_lost, &[])).unwrap();
        fixture.add_labelled(&tablet, "thief").unwrap();

        let (ann, label) = (fixture.user("ann"), ["phone".to_owned()]);
        let report = || fixture.login().revoke(&ann, &label, DeviceEndReason::Lost);
        assert_error_contains(
            fixture.login().keep_devices(&ann, &label, None),
            "0 devices",
        );
        if by_owner {
            (fixture.remove_at(&laptop, tablet.name.id(), true, &[])).unwrap();
        } else {
            report().unwrap();
        }
        assert_eq!(fixture.shown_labels(), ["laptop"]);
        assert_error_contains(report(), "0 devices");
    }
}

mod slow {
    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: if std::env::var_os("DTA_TEST_LONG").is_some() { 2_000 } else { 48 },
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn after_the_owners_one_act_no_device_token_or_code_of_the_thief_works(
            stolen_came_first: bool,
            history in prop::collection::vec(history_step(), 1..12),
            reporter in select(vec![Reporter::OldList, Reporter::NewList, Reporter::NewList, Reporter::Operator, Reporter::HelpDesk]),
        ) {
            let mut theft = Theft::new(stolen_came_first);
            for step in &history {
                theft.take(step);
            }
            let loot = theft.loot();

            theft.report(reporter);

            let fixture = &theft.fixture;
            // He may still have devices of other users, and each of those needs review.
            let left = Vec::from_iter(theft.thiefs.iter().filter(|one| fixture.works(one)));
            for device in &left {
                prop_assert_ne!(device.name.user(), fixture.user("ann").id, "{:?}", fixture.shown_labels());
                prop_assert!(fixture.login().needs_review(device.name.user(), device.name.id()).unwrap());
            }
            for (tokens, code) in loot {
                assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");
                assert_error_contains(fixture.login().request_refresh("shop", &tokens, ""), "invalid_grant");
                assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
            }
            prop_assert_eq!(fixture.to_review().len(), left.len());
        }
    }
}
