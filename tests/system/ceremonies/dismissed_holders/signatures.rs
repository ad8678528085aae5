//! A change of HSMs and a split take no share. The holder's tool still checks such a request against one.

use base::Hex;
use ceremony::keys::sharefile;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::split_consent::SplitConsentRequest;
use quorum::{HolderShare, SetId};
use serde_json::json;

use super::*;
use crate::common::customer::TestCustomer;
use crate::common::page_driver::{AnswerTask, NativePageDriver};
use crate::common::process::CommandOutput;
use crate::common::shell_commands::{assert_contains, shell};
use crate::reshares::reshare_two_hsms::started_hsm;

const NOT_CHECKED: &str = "warning: your share was not found";
const NOT_IN_CHAIN: &str = "the request's manifests do not include the holder set of your share";
const MAY_BE_FORGED: &str = "otherwise do not answer, and call the other holders";

/// The machine of holder 1, who has stayed in a reshare. It has her key and no checkpoint file. Her shares are in the
/// drawer: `old.share`, `new.share`, and a copy of the new one, `pin.share`, which has a PIN.
struct HolderLaptop<'a> {
    dta: &'a Dta,
    purpose: &'a str,
}

impl<'a> HolderLaptop<'a> {
    fn after_a_reshare(dta: &'a Dta, purpose: &'a str) -> Self {
        ReshareDriver::new(dta, 1, 2).run().ok();
        dta.sh("mkdir laptop drawer; cp holders/*-1.holder laptop/my.holder
            cp $SHARE1 drawer/old.share; cp reshare/*-2-1-1.share drawer/new.share
            (umask 077; echo 97531864 > pin)
            dta holder duplicate --share drawer/new.share $KEY1 --copy 2 --new-pin-file pin --dir drawer
            mv drawer/*-2.share drawer/pin.share")
            .ok();
        Self { dta, purpose }
    }

    /// Answers `NAME.txt`, with the plan `NAME.toml` if there is one. These shares lie in a folder of the laptop.
    fn answer(&self, name: &str, lying_around: &[&str], flags: &str) -> CommandOutput {
        let script = format!(
            "rm -rf papers; mkdir papers; for share in {}; do cp ../drawer/$share.share papers; done
            dta answer ../{name}.txt $([ ! -e ../{name}.toml ] || echo --plan ../{name}.toml) --purpose {} \
              --holder-key my.holder --passphrase-file ../passphrase {flags}",
            lying_around.join(" "),
            self.purpose
        );
        shell(&self.dta.path("laptop"), &script)
            .output()
            .unwrap()
            .into()
    }

    /// The holder's page always gets the share, so it needs no history.
    fn assert_the_page_refuses(&self, name: &str) {
        let path = |file: &str| self.dta.path(file);
        let share = Some(path("drawer/pin.share"));
        let task = AnswerTask {
            plan: Some(path(&format!("{name}.toml"))).filter(|plan| plan.exists()),
            ..AnswerTask::new(
                self.purpose,
                path(&format!("{name}.txt")),
                path("laptop/my.holder"),
                share,
            )
        };

        let printed = task
            .read(&mut NativePageDriver::default())
            .unwrap_err()
            .text;
        assert_contains(&printed, "This share ");
        assert_contains(&printed, "do not answer, and call the other holders");
    }

    fn has_a_record_of_the_d_ta(&self) -> bool {
        let history = fs::read_to_string(self.dta.path("laptop/my.holder.seen"));
        history.is_ok_and(|history| history.contains(self.dta.authority_id()))
    }

    /// Her share refuses `false.txt`. Without it, she is warned, and nothing is recorded. Returns her answer to
    /// `true.txt`.
    fn assert_share_detects_forgery(&self) -> String {
        for share in ["new", "pin"] {
            let printed = self
                .answer("false", &[], &format!("--share ../drawer/{share}.share"))
                .failed(4);
            assert_contains(&printed, "this share belongs to another set");
            assert_contains(&printed, MAY_BE_FORGED);

            let printed = self.answer("false", &["old", share], "").failed(4);
            assert_contains(&printed, &format!("{NOT_IN_CHAIN} ./papers/{share}.share"));
            assert_contains(&printed, "pass your current share to `dta answer`");
            assert_contains(&printed, MAY_BE_FORGED);
        }
        assert!(!self.has_a_record_of_the_d_ta());
        self.assert_the_page_refuses("false");

        for (request, lying_around) in [("false", &[][..]), ("false", &["old"]), ("true", &["old"])]
        {
            let answered = self.answer(request, lying_around, "");
            assert_contains(&answered.stderr, NOT_CHECKED);
            assert_contains(&answered.stderr, "note: No share of yours was checked");
            assert_contains(&answered.stderr, "does not get this warning");
            answered.ok();
            assert!(!self.has_a_record_of_the_d_ta());
        }

        let answered = self.answer("true", &["old", "pin"], "");
        assert!(
            !answered.stderr.contains(NOT_CHECKED)
                && !answered.stderr.contains("No share of yours"),
            "{answered:?}"
        );
        assert!(self.has_a_record_of_the_d_ta());

        // From now on her history is enough.
        assert_contains(self.answer("false", &[], "").failed(4), "do not answer");
        answered.ok()
    }
}

/// A chain whose second manifest has a set id of the forgers' own. It pins that manifest, so only a share gives it away.
fn with_another_set(forgers: &DismissedHolders, chain: &ManifestChain) -> ManifestChain {
    let (mut chain, manifest) = forgers.fork(chain);
    forgers.append(&mut chain, manifest.with_pinning_set_id());
    chain
}

/// A chain that lists the true set id for the forgers' own roster, and has replaced that set in a third epoch.
fn with_a_later_epoch(forgers: &DismissedHolders, chain: &ManifestChain) -> ManifestChain {
    let (mut chain, manifest) = forgers.fork(chain);

    let mut second = json!(manifest);
    second["unlock"] = json!(chain.current().unlock);
    second["unlock"]["set_id"] = json!(manifest.unlock.set_id());
    second["unlock"]["epoch"] = json!(2);
    forgers.append(&mut chain, serde_json::from_value(second).unwrap());

    let mut third = json!(manifest);
    third["predecessor"] = json!(chain.current().hash());
    third["unlock"]["epoch"] = json!(3);
    let third: Manifest = serde_json::from_value(third).unwrap();
    forgers.append(&mut chain, third.with_pinning_set_id());
    chain
}

#[test]
fn a_share_at_hand_refuses_the_dismissed_holders_change_of_hsms() {
    let dta = Dta::unlocked("solo");
    let laptop = HolderLaptop::after_a_reshare(&dta, "hsm-add");
    let second = started_hsm();
    dta.sh(&format!(
        "dta hsm plan --add --hsm-socket {0} > true.toml; dta hsm add true.toml --open --hsm-socket {0}
        dta hsm add --request --out true.txt",
        second.socket().display()
    ))
    .ok();

    let text = fs::read(dta.path("true.txt")).unwrap();
    let mut request = ManifestChangeRequest::from_armour(ArmourKind::HsmRequest, &text).unwrap();
    let forgers = DismissedHolders::of(&dta, &leavers(&dta), &request.session);
    let true_hash = request.chain.current().hash().to_string();
    request.chain = with_another_set(&forgers, &request.chain);
    forgers.sign_session(&mut request.session, &request.chain);

    let current = request.chain.current();
    request.plan = request
        .plan
        .replace(&true_hash, &current.hash().to_string());
    let proposal = &mut request.proposal.proposal;
    proposal.session = Hex(*request.session.session.hash().as_bytes());
    proposal.plan = base::sha256(request.plan.as_bytes());
    proposal.manifest.predecessor = Some(current.hash());
    proposal.manifest.unlock = current.unlock.clone();
    proposal
        .manifest
        .node_keys
        .insert(0, current.node_keys[0].clone());
    request.proposal.signature = forgers.node_signature(&proposal.signed_bytes());
    fs::write(dta.path("false.toml"), &request.plan).unwrap();
    fs::write(
        dta.path("false.txt"),
        request.to_armour(ArmourKind::HsmRequest),
    )
    .unwrap();

    fs::write(
        dta.path("answer.txt"),
        laptop.assert_share_detects_forgery(),
    )
    .unwrap();
    dta.sh("dta hsm add --submit answer.txt; dta hsm add --commit --out added")
        .ok();
    assert_eq!(dta.hsms().len(), 2);
}

#[test]
fn a_share_at_hand_refuses_the_dismissed_holders_split() {
    let dta = Dta::unlocked("east");
    let laptop = HolderLaptop::after_a_reshare(&dta, "split");
    let mut west = Dta::initialise("west", 1, 1);
    west.start();
    west.unlock(&[1]);
    let members = [&dta, &west];
    let acme = TestCustomer::register(&members, "acme");
    let words = acme.propose_split("--threshold=2 --new");
    acme.join(&west, &members, &words, &[1]).ok();
    acme.join(&dta, &members, &words, &[]).ok();
    dta.sh("dta customer join acme --request --out true.txt")
        .ok();

    let request =
        SplitConsentRequest::from_armour(&fs::read(dta.path("true.txt")).unwrap()).unwrap();
    let forgers = DismissedHolders::of(&dta, &leavers(&dta), &request.session);
    for (file, chain) in [
        ("false.txt", with_another_set(&forgers, &request.chain)),
        ("later.txt", with_a_later_epoch(&forgers, &request.chain)),
    ] {
        let mut forged = SplitConsentRequest {
            chain,
            ..request.clone()
        };
        forgers.sign_session(&mut forged.session, &forged.chain);
        fs::write(dta.path(file), forged.to_armour()).unwrap();
    }
    assert_contains(laptop.answer("later", &["new"], "").failed(4), NOT_IN_CHAIN);
    laptop.assert_the_page_refuses("later");

    // No manifest lists an admin set that was renewed.
    write_share_of_an_unlisted_set(&dta);
    let answered = laptop.answer("true", &["admin"], "");
    assert_contains(&answered.stderr, NOT_CHECKED);
    answered.ok();

    fs::write(
        dta.path("answer.txt"),
        laptop.assert_share_detects_forgery(),
    )
    .unwrap();
    dta.sh("dta customer join acme --submit answer.txt").ok();
    assert_contains(acme.try_split("").ok(), "written");
}

/// Puts `admin.share` into the drawer: a share of holder 1, of this D-TA, with a set id like an admin set's.
fn write_share_of_an_unlisted_set(dta: &Dta) {
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let key = HolderSecrets::open(&dta.holder_key(1), &passphrase).unwrap();
    let old = sharefile::decrypt_file(&dta.share(1), &key)
        .unwrap()
        .without_pin()
        .unwrap();

    let mut share = HolderShare::decode(old.encoded()).unwrap();
    share.set_id = SetId::from_bytes([7; 16]);
    let file = sharefile::write(&dta.path("drawer"), 1, &share, &key.public().recipient).unwrap();
    fs::rename(file, dta.path("drawer/admin.share")).unwrap();
}
