use super::super::testing::{event, facts_of_days, november_facts};
use super::super::{ReportFacts, ReportPeriod};
use super::*;

const INIT: &str = r#"{"event":"ceremony-init","authority":"0707070707070707070707070707070707070707070707070707070707070707",
    "name":"east","set":"5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e","epoch":1,"m":1,"n":1,"holders":[{"index":1,"holder":"ann"}]}"#;
const ANCHOR: &str = r#"{"event":"anchor-added","directory":"/mnt/anchor"}"#;
const STOP: &str = r#"{"event":"stop","reason":"signal"}"#;
const HSMS: &str = concat!(
    include_str!("../../../../audit/tests/vectors/hsms.ndjson"),
    include_str!("../../../../audit/tests/vectors/hsm-changes.ndjson"),
    include_str!("../../../../audit/tests/vectors/hsm-gone.ndjson"),
    include_str!("../../../../audit/tests/vectors/hsm-reclaimed.ndjson"),
);

fn start(binary: u8, config: u8) -> String {
    let binary = hex::encode([binary; 32]);
    let config = hex::encode([config; 32]);
    format!(
        r#"{{"event":"start","version":"0.1.0","binary":"{binary}","config":"{config}","generation":1}}"#
    )
}

fn share(verdict: &str) -> String {
    format!(
        r#"{{"event":"unlock-share","session":"2f1c","slot":2,"holder":"bob","verdict":"{verdict}"}}"#
    )
}

fn unlocked(key: u8) -> String {
    let key = hex::encode([key; 32]);
    format!(
        r#"{{"event":"unlocked","session":"2f1c","set":"5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e","epoch":1,"m":1,"n":1,
            "holders":[{{"index":1,"holder":"ann"}}],"generation":1,"log_key_check":"{key}"}}"#
    )
}

fn drill(outcome: &str) -> String {
    format!(
        r#"{{"event":"drill","kind":"unlock","set":"5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e5e","epoch":1,"m":1,"n":1,
            "backup":"{}","holders":[],"keys":0,"outcome":"{outcome}"}}"#,
        "ba".repeat(32)
    )
}

/// One entry with `count` single permits for acme, or no entry for 0.
fn permits(count: u64) -> Vec<String> {
    let tags = vec![format!("\"{}\"", "1d".repeat(32)); usize::try_from(count).unwrap()];
    let entry = format!(
        r#"{{"event":"time-permits","customer":"acme","key":"k1","keyid":"k","nonce":"n","expires":1,
            "identities":[{}],"from":"2026-11-20","days":1,"chunk":0}}"#,
        tags.join(",")
    );
    if count == 0 { Vec::new() } else { vec![entry] }
}

fn refused(count: usize) -> Vec<String> {
    let entry = r#"{"event":"refused","customer":"acme","key":"k1","keyid":"k","nonce":"n","expires":1,
        "op":"client-share","problem":"suspended"}"#;
    vec![entry.to_owned(); count]
}

/// An event of acme with these further fields. It has what a signed request and a change need.
fn of_acme(name: &str, fields: &str) -> String {
    format!(
        r#"{{"event":"{name}","customer":"acme","keyid":"k","nonce":"n","expires":1,{fields}}}"#
    )
}

fn server_share(key: &str) -> String {
    of_acme("server-share", &format!(r#""key":"{key}""#))
}

fn master_key(key: &str, more: &str) -> String {
    let commitment = "c0".repeat(48);
    let fields =
        format!(r#""generation":1,"key":"{key}","suite":"RO","commitment":"{commitment}"{more}"#);
    of_acme("master-key-created", &fields)
}

fn client_shares(count: usize) -> Vec<String> {
    let fields = format!(r#""key":"k1","identity":"{}""#, "1d".repeat(32));
    vec![of_acme("client-share", &fields); count]
}

/// The first event of this name in a file of test vectors.
fn vector(file: &str, name: &str) -> String {
    let wanted = format!("\"event\":\"{name}\"");
    let line = file.lines().find(|line| line.contains(&wanted));
    line.unwrap().to_owned()
}

/// A rule, logs that trigger it once, and logs that narrowly do not.
type Case<'a> = (&'a str, &'a [&'a [&'a str]], &'a [&'a [&'a str]]);

/// The rules triggered by a log of these events, an hour apart.
fn rules(events: &[&str]) -> Vec<&'static str> {
    let events = events.iter().map(|text| event(text));
    rules_of(events.enumerate().map(|(hour, event)| (hour as u64, event)))
}

fn rules_of(events: impl IntoIterator<Item = (u64, AuditEvent)>) -> Vec<&'static str> {
    let found = november_facts(events).findings;
    found.rows().map(|one| one.first.rule.name()).collect()
}

/// The rules triggered by one list of entries per day, starting on the first of the month. Each day has an identity of
/// its own.
fn days(days: Vec<Vec<String>>) -> Vec<&'static str> {
    let of_day = |(day, entries): (usize, Vec<String>)| {
        entries
            .into_iter()
            .map(move |text| text.replace(&"1d".repeat(32), &format!("{day:064}")))
            .map(move |text| (24 * day as u64, event(&text)))
    };
    rules_of(
        days.into_iter()
            .enumerate()
            .flat_map(of_day)
            .collect::<Vec<_>>(),
    )
}

#[test]
fn a_fresh_d_ta_has_nothing_to_look_at() {
    let first = start(1, 1);
    let accepted = share("accepted");
    let unlocked = unlocked(1);
    let month = [
        INIT, ANCHOR, &first, &accepted, &unlocked, STOP, &first, &unlocked,
    ];
    assert_eq!(rules(&month), Vec::<&str>::new());
}

#[test]
fn each_rule_of_what_happened_finds_just_what_it_says() {
    let one = start(1, 1);
    let other_program = start(2, 1);
    let other_config = start(1, 2);
    let ann = unlocked(1);
    let another = unlocked(2);
    let damaged = share("damaged");
    let duplicate = share("duplicate");
    let accepted = share("accepted");
    let good = drill("good");
    let failed = drill("failed");
    let keys = include_str!("../../../../audit/tests/vectors/keys.ndjson");
    let powers = include_str!("../../../../audit/tests/vectors/powers.ndjson");
    let recovery = include_str!("../../../../audit/tests/vectors/recovery.ndjson");
    let shards = include_str!("../../../../audit/tests/vectors/shards.ndjson");
    let splits = include_str!("../../../../audit/tests/vectors/splits.ndjson");
    let restored = vector(keys, "restored");
    let backup = vector(keys, "backup-made");
    let recovered = vector(recovery, "ceremony-recover");
    let pin = vector(powers, "admin-pin-used");
    let pin_reset = vector(powers, "user-pin-reset");
    let dealt = vector(splits, "split-dealt");
    let exported = vector(powers, "log-key-exported");
    let renewed = vector(powers, "admin-renewed");
    let unblocked = vector(shards, "log-unblocked");
    let shard = vector(shards, "shard-opened");
    let reloaded = format!(
        r#"{{"event":"config-reloaded","config":"{}","waiting":[]}}"#,
        "c0".repeat(32)
    );
    let refused = r#"{"event":"start-refused","reason":"the state directory is an older copy"}"#;
    let not_unlocked = r#"{"event":"unlock-failed","session":"2f1c","reason":"the HSM is away"}"#;
    let expired = r#"{"event":"session-closed","session":"2f1c","reason":"expired"}"#;
    let repaired = r#"{"event":"log-repaired","offset":4711,"removed":42}"#;
    let clock = r#"{"event":"clock-fault","wall":"2026-11-20T18:47:59.123Z","expected":"2026-11-20T18:48:00.123Z","fault":"behind"}"#;
    let found_later =
        r#"{"event":"change-recovered","change":"customer-suspended","generation":8}"#;
    let overdue = r#"{"event":"drill-overdue","kind":"unlock","due":1}"#;
    let after_crash = one.replace('}', r#","unsigned":0}"#);
    let found = r#"{"event":"unsigned-found","first":0}"#;
    let new_k1 = master_key("k1", "");
    let new_k2 = master_key("k2", "");
    let part_k2 = master_key("k2", &format!(r#","split":"{}""#, "5b".repeat(32)));
    let [k1, k2] = ["k1", "k2"].map(server_share);
    let lifted = of_acme("revocation-lifted", r#""identities":[],"generation":2"#);
    let revoked = of_acme(
        "identity-revoked",
        r#""identities":[],"from":"2026-11-01","effective_from":"2026-11-01""#,
    );
    let added = of_acme("customer-added", r#""generation":1"#);
    let [first_key, further_key] = [1, 2].map(|generation| {
        let fields = format!(r#""generation":{generation},"alg":"ed25519","roles":["enrol"]"#);
        of_acme("key-added", &fields)
    });
    let retired = vector(keys, "master-key-retired");
    let [hsm_added, removed, gone, reclaimed] = [
        "hsm-added",
        "hsm-removed",
        "hsm-declared-gone",
        "hsm-reclaimed",
    ]
    .map(|name| vector(HSMS, name));
    let cases: [Case<'_>; 15] = [
        (
            "server-share",
            &[&[&new_k1, &k1, &k1], &[&k1], &[&part_k2, &k2]],
            &[&[&new_k1, &k1, &new_k2, &k2]],
        ),
        ("lift", &[&[&revoked, &lifted]], &[&[&revoked]]),
        (
            "signing-key",
            &[&[&added, &first_key, &further_key], &[&further_key]],
            &[&[&added, &first_key, &first_key]],
        ),
        (
            "unsigned",
            &[&[INIT, &after_crash], &[INIT, found]],
            &[&[&one]],
        ),
        ("refused-start", &[&[refused]], &[&[&one, STOP]]),
        (
            "killed",
            &[&[&one, &one], &[&one, ANCHOR, &one]],
            &[&[INIT, &one], &[&one, STOP, &one], &[&one]],
        ),
        (
            "other-program",
            &[
                &[&one, STOP, &other_program],
                &[&one, STOP, &other_config],
                &[&one, &reloaded],
            ],
            &[&[&one, STOP, &one]],
        ),
        ("share-refused", &[&[&damaged]], &[&[&accepted, &duplicate]]),
        ("unlock-failed", &[&[not_unlocked]], &[&[expired]]),
        (
            "log-trouble",
            &[
                &[repaired],
                &[&unblocked],
                &[clock],
                &[found_later],
                &[&ann, &another],
            ],
            &[&[ANCHOR, &shard], &[&ann, &ann]],
        ),
        ("recovery", &[&[&restored], &[&recovered]], &[&[&backup]]),
        (
            "powerful-act",
            &[&[&pin], &[&pin_reset], &[&exported], &[&dealt]],
            &[&[&renewed]],
        ),
        (
            "hsm-change",
            &[&[&hsm_added], &[&removed], &[&gone], &[STOP, &reclaimed]],
            &[],
        ),
        ("key-retired", &[&[&retired]], &[&[&new_k2]]),
        ("drill", &[&[&failed], &[overdue]], &[&[&good]]),
    ];
    for (rule, found_in, not_in) in cases {
        for log in found_in {
            assert_eq!(rules(log), [rule], "{log:?}");
        }
        for log in not_in {
            assert_eq!(rules(log), Vec::<&str>::new(), "{rule}: {log:?}");
        }
    }
    // The other rules have tests of their own.
    let tested = cases.map(|(rule, ..)| rule);
    let rest: Vec<_> = AnomalyRule::ALL
        .iter()
        .map(|rule| rule.name())
        .filter(|name| !tested.contains(name))
        .collect();
    assert_eq!(
        rest,
        [
            "impossible",
            "client-share",
            "burst",
            "resumed",
            "many-refused"
        ]
    );
}

#[test]
fn a_customers_day_stands_out_from_the_number_on_that_the_rule_names() {
    let both = |issued: u64, not: usize| days(vec![[permits(issued), refused(not)].concat()]);
    assert_eq!(both(9, 10), ["many-refused"]);
    assert!(both(0, 9).is_empty(), "fewer than ten");

    // Four usual days and a fifth, each with more permits than anything else.
    let among_permits = |usual: Vec<String>, last: Vec<String>| {
        let all = [vec![usual; 4], vec![last]].concat().into_iter();
        days(all.map(|day| [permits(200), day].concat()).collect())
    };
    assert_eq!(among_permits(refused(1), refused(10)), ["many-refused"]);
    assert!(among_permits(refused(2), refused(10)).is_empty());
    let shares = |usual, last| among_permits(client_shares(usual), client_shares(last));
    assert_eq!(shares(3, 20), ["burst"]);
    assert!(shares(0, 19).is_empty(), "fewer than twenty");
    assert!(shares(4, 20).is_empty(), "five times and no more");
    assert_eq!(days(vec![client_shares(20)]), ["burst"], "an idle customer");

    let month = |usual: [u64; 4], last: u64| {
        let all = usual.into_iter().chain([last]);
        days(all.map(permits).collect())
    };
    assert_eq!(month([19; 4], 100), ["burst"]);
    assert!(month([19; 4], 99).is_empty(), "fewer than a hundred");
    assert!(
        month([20; 4], 100).is_empty(),
        "five times the median and no more"
    );
    assert!(
        month([0, 19, 19, 19], 100).is_empty(),
        "four days say nothing"
    );

    let only_permits = |count| days([vec![client_shares(3); 4], vec![permits(count)]].concat());
    assert_eq!(only_permits(100), ["burst"], "beside the other kinds");
    assert!(only_permits(99).is_empty());
}

#[test]
fn a_change_of_hsms_is_listed_once_whether_or_not_it_is_committed() {
    let [opened, closed, added] =
        ["hsm-change-opened", "hsm-change-closed", "hsm-added"].map(|name| vector(HSMS, name));
    let restart = start(1, 1);
    let listed = |log: &[(u64, &str)]| -> Vec<String> {
        let facts = november_facts(log.iter().map(|(day, text)| (day * 24, event(text))));
        facts
            .findings
            .rows()
            .filter(|row| row.first.rule == AnomalyRule::HsmChange)
            .map(|row| row.describe())
            .collect()
    };
    let open = "user 1000 opened a change to add HSM 8a4b1c2d, and the log shows no commit";
    let done = "HSM 8a4b1c2d was added by user 1000";

    assert_eq!(listed(&[(0, &opened)]), [open]);
    assert_eq!(listed(&[(0, &opened), (1, &closed)]), [open]);
    assert_eq!(listed(&[(0, &opened), (1, &restart), (2, &added)]), [done]);
    assert_eq!(
        listed(&[(0, &opened), (1, &restart), (2, &opened), (3, &added)]),
        [open, done]
    );

    // Day 30 is after the period.
    assert!(listed(&[(29, &opened), (30, &added), (31, &opened)]).is_empty());
}

#[test]
fn a_share_that_is_fetched_again_and_a_resumed_customer_are_listed() {
    let share = client_shares(1).remove(0);
    let permit = permits(1).remove(0);
    assert!(rules(&[&share, &share, &permit]).is_empty());
    assert_eq!(rules(&[&share, &permit, &share]), ["client-share"]);

    let [suspended, resumed] =
        ["customer-suspended", "customer-resumed"].map(|name| of_acme(name, r#""generation":1"#));
    assert!(rules(&[&suspended]).is_empty());
    assert_eq!(rules(&[&suspended, &resumed]), ["resumed"]);
}

#[test]
fn an_enrolment_from_before_the_period_counts() {
    let fetches = [0, 10 * 24].map(|hour| (hour, event(&client_shares(1)[0])));
    let facts = facts_of_days(9..11, fetches);

    assert_eq!((facts.entries, facts.findings.count()), (1, 1));
}

#[test]
fn an_entry_that_lacks_a_field_is_a_finding() {
    let bytes =
        br#"{"event":"hsm-added","hsm":"b2","index":7,"time":"2026-11-20T18:48:00.123Z","v":1}"#;
    let entry = audit::entry::decode(bytes).unwrap().into_entry(0);
    let mut facts = ReportFacts::new(ReportPeriod::with_defaults(None, None, entry.time).unwrap());
    facts.apply(&entry);

    let found = Vec::from_iter(facts.findings.rows().map(|row| row.describe()));
    assert_eq!(
        found,
        ["this hsm-added entry is malformed, so no rule could check it"]
    );
}

#[test]
fn revoked_identities_in_a_request_for_permits_count_as_refusals() {
    let tags = vec![format!("\"{}\"", "2e".repeat(32)); 10].join(",");
    let entry = permits(3)[0].replace(r#""days":1"#, &format!(r#""days":2,"revoked":[{tags}]"#));
    let facts = november_facts([(0, event(&entry))]);

    let found = Vec::from_iter(facts.findings.rows().map(|row| row.describe()));
    assert_eq!(found, ["acme: 10 refused, 6 issued"]);
}
