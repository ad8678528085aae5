//! One act ends a stolen device, with all that its thief has made of it.

use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::Value;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains, assert_refusal, text_of,
};
use super::flow_helpers::full_instance;
use crate::api::PinPurpose;
use crate::help_desk::HelpDeskChange;
use crate::ids::DeviceId;
use crate::outbox::MailerScope;
use crate::{DeviceEndReason, LoginRefusal, Result, SecretText};

/// The label of the device that is stolen.
const STOLEN: &str = "stolen";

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

    fn finish_enrolment(
        &self,
        user: crate::ids::UserId,
        code: &SecretText,
        label: &str,
    ) -> Result<TestPhone> {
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
    /// `poses` is whether a thief gives the new device the stolen one's label.
    Add {
        poses: bool,
    },
    Replace {
        poses: bool,
    },
    ChangePin,
    Renew,
    Remove {
        other: Index,
        lost: bool,
    },
}

#[derive(Clone, Debug)]
struct HistoryStep {
    by_thief: bool,
    device: Index,
    action: DeviceAction,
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
        3 => any::<bool>().prop_map(|poses| DeviceAction::Add { poses }),
        2 => any::<bool>().prop_map(|poses| DeviceAction::Replace { poses }),
        2 => Just(DeviceAction::ChangePin),
        1 => Just(DeviceAction::Renew),
        2 => any::<(Index, bool)>().prop_map(|(other, lost)| DeviceAction::Remove { other, lost }),
    ];
    (prop::bool::weighted(0.7), any::<Index>(), action).prop_map(|(by_thief, device, action)| {
        HistoryStep {
            by_thief,
            device,
            action,
        }
    })
}

/// Who has which of Ann's devices. The test knows that, and the login service does not.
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

    /// A step does nothing if its person has no device left.
    fn take(&mut self, step: &HistoryStep) -> Option<()> {
        let fixture = &self.fixture;
        let own = if step.by_thief {
            &self.thiefs
        } else {
            &self.owners
        };
        let working = Vec::from_iter(own.iter().filter(|one| fixture.works(one)));
        let device = *working.get(step.device.index(working.len().max(1)))?;
        let label = |poses| {
            if poses && step.by_thief {
                STOLEN
            } else {
                "another"
            }
        };

        let new = match &step.action {
            DeviceAction::Add { poses } => fixture.add_labelled(device, label(*poses)).unwrap(),
            DeviceAction::Replace { poses } => fixture.succeed(device, label(*poses)).unwrap(),
            DeviceAction::ChangePin => fixture.succeed(device, &fixture.label_of(device)).unwrap(),
            DeviceAction::Renew if fixture.login().was_renewed(device.name.id()).unwrap() => {
                return None;
            }
            DeviceAction::Renew => fixture.replace_device(device, PinPurpose::Renew),
            DeviceAction::Remove { other, lost } => {
                let all = Vec::from_iter(self.owners.iter().chain(&self.thiefs));
                fixture
                    .remove_at(device, other.get(&all).name.id(), *lost, &[])
                    .unwrap();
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

    /// Tokens and an open code from each of the thief's devices that works.
    fn loot(&self) -> Vec<(Value, SecretText)> {
        let fixture = &self.fixture;
        let mut loot = Vec::new();
        for device in self.thiefs.iter().filter(|one| fixture.works(one)) {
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
        namesakes.retain(|one| one.state.is_shown_to_owner() && one.label == STOLEN);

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
                let token =
                    fixture.console_token(&fixture.sign_in(&fixture.enrol_user("hedy", &["desk"])));
                let change = HelpDeskChange::Revoke {
                    device: stolen.to_string(),
                    lost: true,
                    keep: Vec::new(),
                };
                let credentials = fixture.member_credentials(&token);
                fixture
                    .login()
                    .change_user_as_member(credentials, ann.id, &change)
                    .unwrap();
            }
            // The thief may have removed all of the owner's devices.
            _ => fixture
                .login()
                .revoke(&ann, &[stolen.to_string()], DeviceEndReason::Lost)
                .unwrap(),
        }
    }
}

#[test]
fn the_acting_device_stays_with_what_was_added_from_it_and_another_only_on_purpose() {
    let fixture = LoginFixture::new();
    let phone = fixture.first_device("phone");
    let laptop = fixture.add_labelled(&phone, "laptop").unwrap();
    fixture.add_labelled(&laptop, "desktop").unwrap();
    let laptop = fixture.succeed(&laptop, "laptop").unwrap();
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
fn a_lost_device_does_not_take_the_one_that_added_it_even_after_a_change_of_pin() {
    for label in ["phone", "laptop"] {
        let fixture = LoginFixture::new();
        let laptop = fixture.first_device("laptop");
        let lost = fixture.add_labelled(&laptop, label).unwrap();
        fixture.add_labelled(&laptop, "tablet").unwrap();
        fixture.succeed(&laptop, "laptop").unwrap();

        let lost = [lost.name.id().to_string()];
        let (login, ann) = (fixture.login(), fixture.user("ann"));
        let both = login.revoke_except(&ann, &lost, DeviceEndReason::Lost, &lost, None);
        assert_error_contains(both, "both revoked and kept");
        login.revoke(&ann, &lost, DeviceEndReason::Lost).unwrap();
        assert_eq!(fixture.shown_labels(), ["tablet", "laptop"]);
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
        .keep_devices(&ann, &["unknown".to_owned()])
        .unwrap();
    assert!(fixture.to_review().is_empty() && fixture.count_events("kept") == 2);
}

#[test]
fn a_change_of_pin_is_announced_as_one() {
    let fixture = LoginFixture::new();
    let laptop = fixture.first_device("laptop");
    let phone = fixture.add_labelled(&laptop, "phone").unwrap();
    let changed = fixture.succeed(&phone, "phone").unwrap();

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
        assert_error_contains(fixture.login().keep_devices(&ann, &label), "0 devices");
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
            history in prop::collection::vec(history_step(), 1..9),
            reporter in prop::sample::select(vec![Reporter::OldList, Reporter::NewList, Reporter::NewList, Reporter::Operator, Reporter::HelpDesk]),
        ) {
            let mut theft = Theft::new(stolen_came_first);
            for step in &history {
                theft.take(step);
            }
            let loot = theft.loot();

            theft.report(reporter);

            let fixture = &theft.fixture;
            prop_assert!(!theft.thiefs.iter().any(|one| fixture.works(one)), "{:?}", fixture.shown_labels());
            for (tokens, code) in loot {
                assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");
                assert_error_contains(fixture.login().request_refresh("shop", &tokens, ""), "invalid_grant");
                assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
            }
            prop_assert!(fixture.to_review().is_empty());
        }
    }
}
