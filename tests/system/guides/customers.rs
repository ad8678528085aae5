//! The pages for customers' developers.

use std::os::unix::fs::symlink;

use super::{DOCS, assert_samples, commands, read_guide, sh_blocks, shell};
use crate::common::customer::new_identity;
use crate::common::{Dta, write_private};

const FIRST_SHARE: &str = "guide/building/first-share.md";

#[test]
fn every_command_of_the_api_guide_works_against_a_live_d_ta() {
    let dta = Dta::unlocked("one");
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    symlink(DOCS, here.join("docs")).unwrap();
    write_private(&here.join("one-ca.pem"), &dta.ca_pem);
    // The guide registers its first key itself. The prelude registers each further key, and removes it before the next
    // is created.
    let prelude = format!(
        r#"
number=0 recipient=none
set -o pipefail
register() {{
  number=$((number + 1))
  {{ printf 'key_file = "acme.key"\n'
     command dta customer add "acme$number" --key acme.pub --role enrol --role permit --role server-share --role revoke --role lift \
       --role ticket --socket {socket}; }} \
    | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "one-ca.pem"|' >customer.toml
  export DTA_AUTHORITY=$(sed -n 's/^authority = "\(.*\)"/\1/p' customer.toml)
  export DTA_NODE_KEY=$(sed -n 's/^node_key = "\(.*\)"/\1/p' customer.toml)
}}
dta() {{
  case "$1 $2" in
    "customer add")
      command dta "$@" --role enrol --role permit --role server-share --role revoke --role ticket --socket {socket} \
        | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "one-ca.pem"|' ;;
    *) command dta "${{@/RECIPIENT/$recipient}}" | tee said ;;
  esac
  case "$1 $2" in
    "request new-device-key") recipient=$(sed -n 's/^recipient *//p' said); grep -v key_file customer.toml >device.toml ;;
  esac
}}
openssl() {{
  case "$*" in "genpkey "*) rm -f acme.key ;; esac
  command openssl "$@"
  case "$*" in *-pubout*) register ;; esac
}}
# What the excerpt about the signature base takes as given.
covered='"@method"' created=$(date +%s) nonce=AAAAAAAAAAAAAAAAAAAAAA keyid=none
method=POST authority=one.example path=/v1/client-shares; echo '{{}}' >request
digest() {{ printf 'sha-256=:%s:' "$(command openssl dgst -sha256 -binary | base64 -w 0)"; }}
"#,
        socket = dta.arg("operator.sock"),
    );
    let (trial, registration) = first_share();
    let filled = [
        registration,
        trial.replace("dta dev", "DTA_CUSTOMER_CONFIG=customer.toml"),
        commands("specification/api.md"),
        commands("reference/building/clients.md"),
    ]
    .concat()
    .replace(
        "https://one.example",
        &format!("https://{}", dta.public_authority()),
    )
    .replace("export DTA_AUTHORITY=...", "# registered above:")
    .replace("export DTA_NODE_KEY=...", "# registered above:")
    .replace("IDENTITY", &new_identity());
    let output = shell(here, &format!("{prelude}\n{filled}"));
    let printed = assert_samples(output, &read_guide("reference/building/clients.md"));
    assert!(printed.matches("\"share\"").count() >= 3, "{printed}");
    assert!(printed.matches("\"permits\"").count() >= 1, "{printed}");
}

#[test]
fn the_first_four_commands_lead_from_nothing_to_a_verified_client_share() {
    let (trial, _) = first_share();
    assert_eq!(trial.lines().count(), 4, "{trial}");

    // The reader leaves the first command running, and pastes the variables that it prints.
    let (start, requests) = trial.split_once('\n').unwrap();
    let script = format!(
        r#"mkfifo screen
        {start} >screen &
        trap 'kill $!; wait' EXIT
        eval "$(sed -n '/^  export /p; /Ctrl-C/q' screen)"
        {requests}"#
    );
    let directory = tempfile::tempdir().unwrap();
    let printed = assert_samples(shell(directory.path(), &script), &read_guide(FIRST_SHARE));

    let combined = printed.lines().last().unwrap();
    let combined: serde_json::Value = serde_json::from_str(combined).unwrap();
    assert_eq!(combined["share"].as_str().unwrap().len(), 96, "{printed}");
}

/// The commands of "Your first share": those of the trial, and those of the registration.
fn first_share() -> (String, String) {
    let page = read_guide(FIRST_SHARE);
    // `developers::dev` runs the rest.
    let (page, _) = page.split_once("## Run your tests").unwrap();
    let mut trial = sh_blocks(page);
    let registration = trial.split_off(trial.find("dta request new-key").unwrap());
    (trial, registration)
}
