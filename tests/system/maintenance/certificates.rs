//! Certificates as OpenSSL and CAs hand them out, their renewal, and what the doctor sees of them.

use rustix::process::Signal;

use super::*;

/// `certify NAME ISSUER DAYS EXTENSIONS` makes NAME.key unless it exists, and NAME.crt.
const TOOLS: &str = r#"umask 077
# A newer OpenSSL refuses a negative number of days, and takes dates instead.
days() {
  if [ $1 -lt 0 ] && openssl x509 -help 2>&1 | grep -c not_after >/dev/null; then
    echo -not_before 20200101000000Z -not_after 20200102000000Z
  else echo -days $1; fi
}
certify() {
  [ -e $1.key ] || openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out $1.key
  signer="-CA $2.crt -CAkey $2.key"; [ $1 != $2 ] || signer="-signkey $1.key"
  printf "$4\n" >extensions
  openssl req -new -key $1.key -subj /CN=$1 | openssl x509 -req $signer $(days $3) -extfile extensions -out $1.crt
}
ca=basicConstraints=critical,CA:TRUE server='subjectAltName=DNS:localhost\nextendedKeyUsage=serverAuth'
"#;

/// Runs a script in the directory of the CA.
fn at_the_ca(machine: &DeployedMachine, script: &str) {
    machine.sh(&format!("cd ..; {TOOLS}{script}")).ok();
}

/// A D-TA with a certificate from an issuing CA, and a customer who trusts the root.
fn deployment_with_ca() -> (TestDeployment, DeployedMachine) {
    let world = TestDeployment::new();
    at_the_ca(
        &world.machine("ca", "none"),
        "certify root root 800 $ca; certify issuing root 400 $ca; certify tls issuing 90 $server; cat tls.crt issuing.crt >tls.pem",
    );
    let east = world.dta_with(
        "east",
        "--tls-cert ../tls.pem --tls-key ../tls.key --ca-file ../root.crt",
    );
    east.sh("dta request new-key --out acme.key; dta customer add acme --key acme.pub --key-file acme.key --ca-file ../root.crt >customer.toml").ok();
    (world, east)
}

fn is_served(east: &DeployedMachine) {
    wait_for("the customer", || east.sh("dta request key").code == 0);
}

/// A certificate of so many days has one less from its second second on.
fn has_days(printed: &str, before: &str, days: u32) -> bool {
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    (days - 1..=days).any(|days| printed.contains(&format!("{before} {days} days left")))
}

#[test]
fn a_running_proxy_keeps_its_certificate_for_a_worse_one_and_the_doctor_says_why() {
    let (_world, east) = deployment_with_ca();
    let is_ok = |days| {
        has_days(
            &east.findings("certificate"),
            "ok: `tls_cert` is served, and has",
            days,
        )
    };
    assert!(is_ok(90));
    for (renewal, printed) in [
        (
            "certify tls issuing 80 $server; cat tls.crt",
            "does not include the certificate of its issuer CN=issuing",
        ),
        (
            "cp issuing.key lapsed.key; openssl req -new -key lapsed.key -subj /CN=issuing | openssl x509 -req -CA root.crt -CAkey root.key $(days -1) -extfile ca.ext | cat tls.crt -",
            "has an issuer, CN=issuing, that has expired",
        ),
        (
            "openssl req -x509 -key tls.key -subj /CN=localhost -addext subjectAltName=DNS:localhost",
            "is a CA's certificate",
        ),
    ] {
        at_the_ca(
            &east,
            &format!("echo $ca >ca.ext; {{ {renewal}; }} >new.pem; mv new.pem tls.pem"),
        );
        let refusals = || east.servers[2].log().matches(printed).count();
        wait_for(printed, || refusals() == 1);
        east.servers[2].signal(Signal::HUP);
        wait_for("the reload", || refusals() > 1);
        is_served(&east);
        let found = east.findings("certificate");
        let keeps = "warn: the proxy still serves an old certificate, with";
        assert!(has_days(&found, keeps, 90), "{found}");
        assert_output_contains(found, &format!("the new certificate {printed}"));
    }
    // Joined without a last line break.
    at_the_ca(
        &east,
        "{ head -c -1 issuing.crt; cat tls.crt; } >new.pem; mv new.pem tls.pem",
    );
    wait_for("the renewal", || is_ok(80));
    is_served(&east);

    // Customers trust the root, and never look at what an older root has said of it.
    for (days, chain) in [
        (
            70,
            "certify older older 800 $ca; openssl req -new -key root.key -subj /CN=root | openssl x509 -req -CA older.crt -CAkey older.key $(days -1) -extfile ca.ext",
        ),
        (6, "cat root.crt"),
    ] {
        at_the_ca(
            &east,
            &format!(
                "certify tls issuing {days} $server; {{ cat tls.crt issuing.crt; {chain}; }} >new.pem; mv new.pem tls.pem"
            ),
        );
        wait_for("the renewal", || is_ok(days));
        is_served(&east);
    }
    assert!(!east.servers[2].log().contains("expires within"));
}

#[test]
fn one_command_renews_and_certbot_can_call_it() {
    let (_world, east) = deployment_with_ca();
    let install = |flags: &str| east.sh(&format!("dta certificate install --root . {flags}"));
    at_the_ca(
        &east,
        "certify new issuing 60 $server; mkdir live; cat issuing.crt new.crt >live/fullchain.pem; cp new.key live/privkey.pem",
    );
    let hook = "RENEWED_LINEAGE=../live dta certificate install --root .";
    // The configuration names the operator's own files, so the first renewal changes it.
    assert_output_contains(east.sh(hook).ok(), "reload or restart that process");
    east.servers[2].signal(Signal::HUP);
    wait_for("the reload", || {
        has_days(&east.findings("certificate"), "is served, and has", 60)
    });
    at_the_ca(
        &east,
        "rm new.key; certify new issuing 70 $server; cat new.crt issuing.crt >live/fullchain.pem; cp new.key live/privkey.pem",
    );
    let serves = "The proxy of east serves the new certificate, which has";
    assert!(has_days(&east.sh(hook).ok(), serves, 70));
    is_served(&east);
    // `dta setup` knows the copies.
    let host = east
        .sh("sed -n 's/^public_authority = \"\\(.*\\)\"/\\1/p' etc/dta/east/proxy.toml")
        .ok();
    east.sh(&format!(
        "sed -i 's/^# monitor_listen/monitor_listen/' etc/dta/east/*.toml
         dta setup east --root . --softhsm --tls-cert ../live/fullchain.pem --tls-key ../live/privkey.pem --public-authority {host}"
    ))
    .ok();

    at_the_ca(
        &east,
        "certify other other 800 $ca; certify foreign other 90 $server; certify elsewhere issuing 90 subjectAltName=DNS:a.example
         certify odd root 400 \"$ca\npolicyConstraints=critical,inhibitPolicyMapping:0\"; certify under odd 90 $server; cat under.* odd.crt >odd.pem
         certify narrow root 400 \"$ca\nnameConstraints=critical,permitted;DNS:a.example\"; certify under narrow 90 $server; cat under.* narrow.crt >narrow.pem
         cat foreign.crt other.crt >foreign.pem
         openssl pkcs12 -export -in new.crt -inkey new.key -certfile issuing.crt -passout pass: -out new.p12
         openssl crl2pkcs7 -nocrl -certfile live/fullchain.pem -out new.p7b; openssl pkcs7 -in new.p7b -outform DER -out der.p7b
         openssl pkcs8 -topk8 -in new.key -passout pass:example -out locked.key
         openssl pkcs8 -topk8 -in new.key -passout pass:example -outform DER -out locked.der
         openssl ec -in new.key -aes128 -passout pass:example -out legacy.key; openssl req -new -key new.key -subj /CN=a -out new.csr",
    );
    let whole = "--tls-cert ../live/fullchain.pem --tls-key";
    for (flags, code, printed) in [
        (
            "--tls-cert ../new.crt --force",
            4,
            "does not include the certificate of its issuer",
        ),
        (
            "--tls-cert ../elsewhere.crt --tls-key ../elsewhere.key",
            4,
            "covers none of these names: localhost",
        ),
        (
            "--tls-cert ../foreign.pem --tls-key ../foreign.key",
            4,
            "with --force",
        ),
        (
            "--tls-cert ../foreign.pem --tls-key ../foreign.key --ca-file ../root.crt --force",
            4,
            "--ca-file does not contain the CA",
        ),
        (
            "--tls-cert ../odd.pem --force",
            4,
            "UnsupportedCriticalExtension",
        ),
        (
            "--tls-cert ../narrow.pem --ca-file ../root.crt --force",
            4,
            "NameConstraintViolation",
        ),
        (
            "--instance east --self-signed",
            4,
            "callers trust another CA",
        ),
        ("--tls-cert ../new.p12", 1, "openssl pkcs12 -in"),
        ("--tls-cert ../new.p7b", 1, "openssl pkcs7 -inform PEM"),
        ("--tls-cert ../der.p7b", 1, "openssl pkcs7 -inform DER"),
        ("--tls-cert ../new.csr", 1, "a request for a certificate"),
        (
            &format!("{whole} ../locked.key"),
            1,
            "encrypted with a passphrase",
        ),
        (
            &format!("{whole} ../locked.der"),
            1,
            "encrypted with a passphrase",
        ),
        (&format!("{whole} ../legacy.key"), 1, "openssl pkey -in"),
        (
            &format!("{whole} ../root.key"),
            1,
            "does not match any certificate",
        ),
    ] {
        assert_output_contains(install(flags).failed(code), printed);
    }
    assert!(has_days(
        &east.findings("certificate"),
        "is served, and has",
        70
    ));
    // certbot calls its hooks for every certificate of the machine.
    at_the_ca(&east, "cp elsewhere.crt live/fullchain.pem");
    assert_output_contains(east.sh(hook).ok(), "covers none of these names");
    at_the_ca(
        &east,
        "openssl pkcs12 -in new.p12 -nodes -passin pass: -out both.pem",
    );
    install("--tls-cert ../both.pem").ok();

    assert_output_contains(
        install(
            "--tls-cert ../foreign.crt --tls-key ../foreign.key --ca-file ../other.crt --force",
        )
        .ok(),
        "must trust the new CA",
    );
    east.servers[2].signal(Signal::HUP);
    east.sh("sed -i s/root.crt/other.crt/ customer.toml").ok();
    is_served(&east);
    let found = east.findings("certificate");
    assert!(has_days(&found, "is served, and has", 90), "{found}");
    assert_output_contains(found, "callers who trust ca.pem");

    assert_output_contains(
        install("--tls-cert ../new.crt --tls-key ../new.key --force").ok(),
        "no known CA verifies this chain",
    );
    east.sh("echo 'typo = 1' >>etc/dta/east/proxy.toml").ok();
    assert_output_contains(
        east.sh(hook).stderr,
        "the certificate of the proxy of east was not renewed",
    );
}

#[test]
fn the_doctor_checks_the_consoles_certificate_and_a_new_ca_reaches_the_login_in_an_answer() {
    let (world, east) = deployment_with_ca();
    let west = world.dta("west");
    let login = world.login(&[&east, &west]);
    at_the_ca(
        &east,
        "certify console issuing 1 $server; cat issuing.crt >>console.crt",
    );
    login.sh("printf 'tls_cert = \"%s\"\\ntls_key = \"%s\"\\n' $PWD/../console.crt $PWD/../console.key >>etc/dta/login/console.toml").ok();
    let found = login.findings("certificate");
    assert_output_contains(&found, "ok: the console's `tls_cert` has 2");
    assert_output_contains(&found, "hours left");

    // The portal and the console have one name and two CAs. Neither keeps the other from its renewal.
    at_the_ca(
        &east,
        "mkdir live; certify console issuing 50 $server; cat console.crt issuing.crt >live/fullchain.pem; cp console.key live/privkey.pem; cp live/fullchain.pem console.crt",
    );
    let install = "dta certificate install --root .";
    let files = "--tls-cert ../live/fullchain.pem --tls-key ../live/privkey.pem";
    let output = login.sh(&format!("{install} {files}"));
    assert_output_contains(
        &output.stdout,
        "The console of login has the new certificate",
    );
    assert_output_contains(
        output.failed(4),
        "the portal of login keeps its certificate",
    );
    assert_output_contains(
        login.sh(&format!("RENEWED_LINEAGE=../live {install}")).ok(),
        "note: the portal of login keeps",
    );
    login.sh(&format!("{install} {files} --only console --ca-file ../root.crt; cmp ../login-ca.pem etc/dta/login/ca.pem")).ok();
    assert_output_contains(
        login.findings("certificate"),
        "callers who trust console-tls-ca.pem",
    );

    west.sh("dta certificate install --instance west --root . --self-signed --force")
        .ok();
    west.servers[2].signal(Signal::HUP);
    wait_for("the reload", || {
        west.findings("certificate").contains("is served")
    });
    login.servers[0].signal(Signal::HUP);
    wait_for("the refusal", || {
        login
            .findings("D-TA")
            .contains("pass the file to `dta login change")
    });
    west.answer();
    assert_output_contains(
        login
            .sh("dta login start ../east.answer ../west.answer --root .")
            .failed(6),
        "dta login change ../west.answer",
    );
    assert_output_contains(
        login
            .sh("dta login change ../west.answer --root . --yes")
            .ok(),
        "a new address, CA or node key",
    );
    login.enrol("add", "bob");
}

#[test]
fn a_restore_refuses_a_certificate_without_the_issuer_that_the_old_one_had() {
    let (world, east) = deployment_with_ca();
    east.sh("mkdir ../east-kept; cp -a var/backups/dta/east ../east-kept/folder; cp -a var/lib/dta-hsm etc/dta/east/pin ../tls.key ../east-kept").ok();
    at_the_ca(
        &east,
        "mv tls.crt tls.pem ca; certify tls issuing 80 $server; rm tls.key",
    );
    drop(east);
    let (east, restore) = super::restoring::replacement(&world, "east2", "east");
    assert_output_contains(
        east.sh(&format!("{restore} --tls-cert ../tls.crt"))
            .failed(4),
        "does not include the certificate of its issuer",
    );
    east.sh(&restore).failed(WAITING);
    assert!(east.root.join("etc/dta/east/ca.pem").exists());

    // A chain that has expired still shows what its renewal lacks.
    at_the_ca(
        &east,
        "certify lapsed issuing -1 $server; certify bare issuing 80 $server",
    );
    let renew = r#"rm etc/dta/east/ca.pem
        cat ../lapsed.crt ../issuing.crt >$(sed -n 's/^tls_cert = "\(.*\)"/\1/p' etc/dta/east/proxy.toml)
        dta certificate install --root . --tls-cert ../bare.crt --tls-key ../bare.key"#;
    assert_output_contains(
        east.sh(renew).failed(4),
        "does not include the certificate of its issuer",
    );
}
