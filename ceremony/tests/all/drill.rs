//! The recovery drill: what it proves, what it refuses, and what makes a report valid.

use ceremony::drill::{DomainDrill, SignedDrillReport};
use ceremony::init::InitReport;
use ceremony::keys::sharefile::{self, DecryptedShare};
use ceremony::terminal::ShareCheckOutcome;
use ceremony::terminal::screens::wall_clock;
use ceremony::terminal::{EchoTarget, HolderTurn};
use mpin::Suite;
use quorum::{HolderSet, ManifestChain, ShareCollector, SignedManifest};
use state::backup::{BackupMetadata, StateBackup};
use state::{CustomerPolicy, NewCustomer, SealContext, SealingKey, StateDir, unwrap_k_hsm};

use crate::machine::CeremonyMachine;

struct DrillFixture {
    machine: CeremonyMachine,
    report: InitReport,
    chain: ManifestChain,
    backup: StateBackup,
}

const UNLOCK: [&str; 2] = ["anna", "bert"];
const DOMAIN: [&str; 3] = ["dora", "emil", "fred"];

/// A D-TA with a recovery quorum of 2 of 3 and one customer, backed up.
fn founded() -> DrillFixture {
    let admin = ["carl", "gina"];
    let machine = CeremonyMachine::with_sets((2, &UNLOCK), (2, &admin), (2, &DOMAIN));
    let report = machine.initialise("a").unwrap();
    let signed = SignedManifest::from_json(&std::fs::read(&report.manifest).unwrap()).unwrap();
    let chain = ManifestChain::verify(vec![signed]).unwrap();
    let mut collector = ShareCollector::new(&chain);
    for name in UNLOCK {
        let share = share(&machine, &chain.current().unlock, name);
        collector.offer(share.share().index(), share.encoded());
    }
    let mut state = StateDir::open(&machine.path("a-state")).unwrap();
    let context = SealContext::from_chain(&chain);
    let check = &chain.current().check_value;
    let k_hsm = unwrap_k_hsm(&machine.hsm.client(), &state.wraps()[0], &context, check).unwrap();
    let k_quorum = collector.combine().unwrap().k_quorum(&context.set_id);
    let key = SealingKey::derive(&k_hsm, &k_quorum, context).unwrap();
    let acme = NewCustomer {
        id: "acme".parse().unwrap(),
        policy: CustomerPolicy::default(),
        suite: Suite::Ro,
        signing_keys: Vec::new(),
        now: wall_clock(),
    };
    state.add_customer(&key, acme).unwrap();
    let node = &chain.current().node_keys[0].node;
    let facts = BackupMetadata {
        node,
        tool: "dta test",
        checkpoint: "none",
        now: wall_clock(),
    };
    let client = machine.hsm.client();
    let backup = state.backup(&key, facts, |bytes| client.sign(node.as_str(), bytes));
    DrillFixture {
        backup: backup.unwrap(),
        machine,
        report,
        chain,
    }
}

/// The share of a set that is sealed to this holder.
fn share(machine: &CeremonyMachine, set: &HolderSet, name: &str) -> DecryptedShare {
    let mut roster = set.roster().iter();
    let holder = roster.find(|holder| holder.name.as_str() == name).unwrap();
    let end = format!("{}-1-{}-1.share", set.set_id(), holder.index);
    let mut files = machine
        .path("a-out")
        .read_dir()
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let file = files
        .find(|path| path.to_string_lossy().ends_with(&end))
        .unwrap();
    sharefile::open(&file, machine.key(name)).unwrap()
}

const SCRIPTED: HolderTurn = HolderTurn::Scripted(EchoTarget::Nowhere);

impl DrillFixture {
    fn domain(&self) -> &HolderSet {
        &self.chain.current().domain.as_ref().unwrap().set
    }

    /// Runs a drill with these holders' shares of a set. Also returns the verdict on each share.
    fn held(&self, names: &[&str], set: &HolderSet) -> (DomainDrill<'_>, Vec<ShareCheckOutcome>) {
        let mut drill = DomainDrill::begin(&self.backup, wall_clock()).unwrap();
        let offer = |name: &&str| {
            let key = self.machine.key(name);
            drill
                .offer(SCRIPTED, key, &share(&self.machine, set, name))
                .unwrap()
        };
        let judgements = names.iter().map(offer).collect();
        (drill, judgements)
    }

    fn drill(&self, names: &[&str], set: &HolderSet) -> Result<SignedDrillReport, String> {
        let (drill, _) = self.held(names, set);
        drill.finish().map_err(|error| error.to_string())
    }
}

#[test]
fn a_report_counts_with_the_signatures_of_m_domain_holders_over_what_they_proved() {
    let fixture = founded();
    assert_eq!(fixture.report.authority_id, fixture.chain.authority_id());
    let signed = fixture.drill(&["fred", "dora"], fixture.domain()).unwrap();
    assert_eq!(signed.report.keys.len(), 1);
    assert_eq!(signed.report.backup.0, fixture.backup.sha256());
    let read = SignedDrillReport::parse(&signed.to_bytes()).unwrap();
    assert_eq!(read, signed);
    let names: Vec<_> = read.check(&fixture.chain).unwrap();
    let names: Vec<_> = names.iter().map(|holder| holder.name.as_str()).collect();
    assert_eq!(names, ["fred", "dora"]);

    let refused = |change: fn(&mut SignedDrillReport)| {
        let mut changed = signed.clone();
        change(&mut changed);
        changed.check(&fixture.chain).unwrap_err().to_string()
    };
    assert_eq!(
        refused(|signed| signed.report.generation += 1),
        "the signature of fred on the report is invalid or repeated"
    );
    assert_eq!(
        refused(|signed| signed.signatures[1] = signed.signatures[0].clone()),
        "the signature of fred on the report is invalid or repeated"
    );
    assert_eq!(
        refused(|signed| signed.signatures.truncate(1)),
        "the report has 1 signature from recovery holders but needs 2"
    );
    assert_eq!(
        refused(|signed| signed.signatures[0].name = "emil".parse().unwrap()),
        "the signature of emil on the report is invalid or repeated"
    );
    assert!(
        refused(|signed| signed.report.domain_set = "00".repeat(16).parse().unwrap())
            .contains("is not the current one")
    );
    let other = founded();
    let error = signed.check(&other.chain).unwrap_err().to_string();
    assert_eq!(
        error,
        format!(
            "the report is for a different authority, {}",
            fixture.chain.authority_id()
        )
    );
    for bytes in ["", "{}", "[]", r#"{"report":{},"signatures":[]}"#] {
        let error = SignedDrillReport::parse(bytes.as_bytes()).unwrap_err();
        assert!(error.to_string().starts_with("not a drill report: "));
        assert!(error.remedy().is_some());
    }
}

#[test]
fn the_size_of_the_report_is_bounded_before_the_first_share() {
    let fixture = founded();
    let (empty, _) = fixture.held(&[], fixture.domain());

    let mut largest = fixture.drill(&["fred", "dora"], fixture.domain()).unwrap();
    let mut signature = largest.signatures[0].clone();
    signature.name = "\"".repeat(quorum::Name::MAX_BYTES).parse().unwrap();
    largest.signatures = vec![signature; fixture.domain().roster().len()];

    let (bound, len) = (empty.max_report_len(), largest.to_bytes().len());
    assert!((len..len + 100).contains(&bound), "{bound} for {len}");
}

#[test]
fn too_few_shares_of_another_set_or_twice_the_same_prove_nothing() {
    let fixture = founded();
    assert_eq!(
        fixture.drill(&["dora"], fixture.domain()).unwrap_err(),
        "1 of the 2 shares needed have been entered"
    );
    let (drill, message) = fixture.held(&["dora", "dora"], fixture.domain());
    assert_eq!(
        message[1].to_string(),
        "share 1 of dora was already entered and counts only once"
    );
    assert!(drill.finish().is_err());
    let unlock = &fixture.chain.current().unlock;
    let (drill, message) = fixture.held(&["anna", "bert"], unlock);
    assert_eq!(
        message[0].to_string(),
        "the key of anna does not belong to any holder of this recovery quorum"
    );
    assert_eq!(drill.accepted_count(), 0);
}

#[test]
fn a_share_that_is_refused_is_forgotten_and_those_accepted_stay() {
    let fixture = founded();
    let (mut drill, message) = fixture.held(&["dora"], fixture.domain());
    assert!(message[0].is_accepted());
    // A colleague's share, under their own key.
    let wrong = share(&fixture.machine, fixture.domain(), "emil");
    let refused = drill
        .offer(SCRIPTED, fixture.machine.key("fred"), &wrong)
        .unwrap();
    assert_eq!(
        refused.to_string(),
        "share 2 belongs to emil, not to the holder who entered it"
    );
    assert!(!drill.is_complete());
    let right = share(&fixture.machine, fixture.domain(), "fred");
    assert!(
        drill
            .offer(SCRIPTED, fixture.machine.key("fred"), &right)
            .unwrap()
            .is_accepted()
    );
    let signed = drill.finish().unwrap();
    assert_eq!(signed.check(&fixture.chain).unwrap().len(), 2);
}
