//! Root runs commands in a directory of an operator, who has put links to the D-TA's configuration there.

use super::*;

const REFUSAL: &str = "root does not follow the link";

/// Runs a script as root in the operator's directory `desk`, after the operator has made `link` lead to the
/// configuration. Checks that the configuration gets no file but the plan of a reshare.
fn run_beside_link(east: &DeployedMachine, link: &str, script: &str) -> CommandOutput {
    let configuration = "ls -A etc/dta/east | grep -v plan$";
    let before = east.sh(configuration).ok();
    let output = east.sh(&format!(
        "mkdir -p $(dirname desk/{link}); ln -sfn $PWD/etc/dta/east desk/{link}; chown -hR 47110 desk; cd desk; {script}"
    ));
    assert_eq!(east.sh(configuration).ok(), before, "{script}: {output:?}");
    output
}

#[test]
fn a_reshare_moves_no_file_through_an_operators_link() {
    let deployment = TestDeployment::new();
    let east = deployment.dta("east");
    let reshare = "dta reshare east --root .. --yes";
    east.sh(&format!(
        "mkdir desk; cd desk; {reshare} --no-approvers || [ $? = 6 ]
         dta answer east-reshare-2-request.txt --purpose reshare --plan east-reshare-2.toml --dir ../stick --out planted \
           --share ../../east-shares/*.share --holder-key ../../east.holder --passphrase-file ../../pass"
    ))
    .ok();

    // The records could not be written, so nothing is committed.
    let refused = run_beside_link(&east, "east-reshare-2", reshare);
    assert_output_contains(refused.failed(1), REFUSAL);
    assert_eq!(json(east.sh("dta status --json"))["set"]["epoch"], 1);

    east.sh("rm desk/east-reshare-2").ok();
    let committed = run_beside_link(&east, "east-reshare-2/received", reshare);
    assert_output_contains(&committed.stderr, REFUSAL);
    committed.ok();
    east.sh("test -s desk/planted").ok();
}

#[test]
fn no_output_goes_through_an_operators_link() {
    let deployment = TestDeployment::new();
    let east = deployment.dta("east");
    let holder = "--holder-key ../../east.holder --passphrase-file ../../pass";
    east.sh(
        "mkdir desk; dta ceremony plan --authority east --m 1 --root . --holder-pub ../east.holder.pub \
           --succeeds $(dta ceremony reshare --hash) >desk/reshare.toml",
    )
    .ok();

    for command in [
        "backup --out out/backup".to_owned(),
        "request new-key --out out/new.key".to_owned(),
        format!(
            "ceremony reshare reshare.toml --out out --share ../../east-shares/*.share {holder}"
        ),
        format!(
            "init west --root .. --public-authority localhost:{} --softhsm --self-signed --yes --out out/shares \
             --holder-pub ../../east.holder.pub {holder}",
            free_port()
        ),
    ] {
        let output = run_beside_link(&east, "out", &format!("dta {command}"));
        assert_ne!(output.code, 0, "{command}");
        assert_output_contains(output.stderr, REFUSAL);
    }
}

#[test]
fn root_gives_up_on_a_loop_of_links() {
    let world = TestDeployment::new();
    let desk = world.machine("desk", "desk");
    let written = desk.sh("ln -s loop loop; dta app new-key --out loop/key.pem");
    assert_output_contains(written.failed(1), "Too many levels of symbolic links");
}

#[test]
fn what_is_closed_even_to_root_stops_a_new_copy_and_a_removal() {
    let world = TestDeployment::new();
    let east = world.machine("east", "east");
    east.sh(
        "dta setup east --root . --public-authority localhost:8444 --softhsm --self-signed
             mkdir -p run/dta/east; mkdir -m 0 closed",
    )
    .ok();
    let socket = east.root.join("run/dta/east/operator.sock");
    drop(std::os::unix::net::UnixListener::bind(&socket).unwrap());
    east.sh(&format!("chmod 0 {socket:?}")).ok();

    let obeying_modes = |line: &str| {
        east.sh(&format!(
            "setpriv --bounding-set=-dac_override,-dac_read_search \"$0\" {line} --root ."
        ))
    };
    assert_output_contains(
        obeying_modes("backup east --copy-to closed").failed(4),
        "who makes the copy, cannot write to",
    );
    assert_output_contains(
        obeying_modes("remove east --yes east").failed(4),
        "operator.sock, so the removal may not be safe",
    );
}
