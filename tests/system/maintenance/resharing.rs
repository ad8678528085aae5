//! `dta reshare` at an instance with a backup folder. `reshares::guided` has the other cases.

use super::TestDeployment;

/// Kills one reshare after another, at each of its uses of this system call in turn, and runs the command again.
fn kill_at_each(system_call: &str) {
    let deployment = TestDeployment::new();
    let east = deployment.dta("east");
    east.sh(
        "dta holder new heir --passphrase-file ../pass; cp ../east-shares/*.share current.share",
    )
    .ok();
    let people = format!(
        "--share current.share {} --holder-key heir.holder --passphrase-file ../pass",
        east.holder()
    );

    for call in 1.. {
        let epoch = call + 1;
        let change = ["--remove heir --m 1", "--add heir.holder.pub"][call % 2];
        let reshare = format!("reshare east --root . --yes {change} {people}");
        let first = east.sh(&format!(
            "cp var/backups/dta/east/last-backup earlier-backup
             strace -o /dev/null -e inject={system_call}:signal=KILL:when={call} \"$0\" {reshare} || exit $?"
        ));
        assert!([0, 137].contains(&first.code), "{first:?}");

        let out = format!("east-reshare-{epoch}");
        east.sh(&format!(
            "set -x; dta {reshare}
             dta status --json | grep -q '\"epoch\":{epoch},'
             test -s {out}/transcript-{epoch}.json; test -s {out}/manifest-{epoch}.json; test ! -e {out}-request.txt
             if cmp var/backups/dta/east/last-backup earlier-backup; then exit 1; fi
             cp {out}/east-unlock-east-*.share current.share"
        ))
        .ok();

        if first.code == 0 {
            assert!(call > 10, "only {call} kills");
            break;
        }
    }

    // Each reshare has proved the shares of the one before it. This proves the last.
    east.sh(&format!(
        "dta lock; dta unlock --share current.share {}",
        east.holder()
    ))
    .ok();
}

#[test]
fn a_reshare_that_is_killed_before_any_request_ends_once_and_with_a_backup() {
    kill_at_each("connect");
}

#[test]
fn a_reshare_that_is_killed_at_any_write_ends_once_and_with_a_backup() {
    kill_at_each("fsync");
}
