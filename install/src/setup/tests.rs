use super::key_set::{self, LoginKeySet};
use super::*;
use crate::testing::{TestMachine, server_share, signing_key};

#[test]
fn a_repeated_set_up_overwrites_neither_a_setting_nor_the_pin_nor_the_tls_key() {
    let machine = TestMachine::with_dta_files("");
    let key = machine.read("etc/dta/east/tls.key");
    machine.set_up_dta("").unwrap();
    assert!(machine.read("etc/dta/east/tls.key") == key);

    machine.assert_refuses(
        "authority.toml already exists with different content",
        || machine.set_up_dta("--anchor-dir ~/other"),
    );

    machine.write("pin", "4321");
    machine.assert_refuses("pin already exists with different content", || {
        machine.set_up_dta("")
    });
}

#[test]
fn set_up_refuses_the_state_of_an_earlier_instance() {
    let machine = TestMachine::new();
    machine.write("var/lib/dta/east/state.db", "");
    machine.assert_refuses("has left files here", || setup(machine.args("east")));
}

#[test]
fn flags_change_neither_the_token_nor_the_pin_of_an_initialised_d_ta() {
    let machine = TestMachine::with_dta_files("");
    let other = machine.write("other", "4321");
    for (flag, value) in [
        ("--anchor-dir", other.to_str().unwrap()),
        ("--softhsm", ""),
        ("--module", other.to_str().unwrap()),
        ("--token-label", "two"),
        ("--pin-file", other.to_str().unwrap()),
    ] {
        let args: SetupArgs = machine.args(&format!("east {flag} {value}"));
        machine.assert_refuses(&format!("{flag} can no longer be applied"), || {
            args.dta.apply(&machine.instance("east"), true)
        });
    }
}

#[test]
fn a_login_service_is_not_set_up_over_another() {
    let machine = TestMachine::with_login_files();
    let args: SetupArgs = machine.args("login --self-signed");
    let login = LoginSetup {
        allows_single_dta: true,
        issuer: &format!("https://{}", machine.address).parse().unwrap(),
        customer: &machine.path("etc/dta/login/customer.toml"),
        console: None,
    };
    machine.assert_refuses("already exists with different content", || {
        login::set_up(
            &machine.instance("login"),
            &args.login,
            &args.listener,
            &login,
        )
    });
}

#[test]
fn a_login_service_is_not_set_up_for_a_customer_whose_server_share_is_public() {
    let machine = TestMachine::with_login_files();
    let customer = machine.path("etc/dta/login/customer.toml");
    machine.edit(
        &customer,
        "'shop'",
        &format!("'shop{}'", mpin::pass::CUSTOMER_SUFFIX),
    );
    let args: SetupArgs = machine.args("second --self-signed");
    let login = LoginSetup {
        allows_single_dta: true,
        issuer: &format!("https://{}", machine.address).parse().unwrap(),
        customer: &customer,
        console: None,
    };
    machine.assert_refuses("its server share is public", || {
        login::set_up(
            &machine.instance("second"),
            &args.login,
            &args.listener,
            &login,
        )
    });
}

#[test]
fn a_portal_without_tls_listens_only_on_loopback() {
    let machine = TestMachine::new();
    let args: SetupArgs = machine.args("login --join first --behind-proxy --listen 0.0.0.0:8080");
    let issuer = "https://login.example".parse().unwrap();
    machine.assert_refuses("must be a loopback address", || {
        let proxies = login::TrustedProxies::named_by(&args.login);
        login::PortalSetup::new(
            &machine.instance("login"),
            &args.login,
            &args.listener,
            &issuer,
            proxies,
        )
    });
}

#[test]
fn a_machine_joins_only_a_shared_database_and_keeps_a_key_of_its_own() {
    let first = TestMachine::with_login_files();
    let directory = first.path("etc/dta/login");
    let second = TestMachine::new();
    let args = second.args("login --self-signed");
    let join = || join::join(&second.instance("login"), &args, &directory);
    second.assert_refuses("which only one machine can use", join);

    let database = format!(
        "database.url = 'postgres://verifier@{}/login'\nissuer",
        first.address
    );
    first.edit(directory.join("verifier.toml"), "issuer", &database);
    second.write("etc/dta/login/customer.key", "another key");
    second.assert_refuses("customer.key already exists with different content", join);

    // Two files of one name would end up in one place.
    first.write(directory.join("old/id-token.pem"), "another key");
    first.edit(
        directory.join("verifier.toml"),
        "['id",
        "['old/id-token.pem', 'id",
    );
    second.assert_refuses("two different files are called id-token.pem", join);

    first.write(directory.join("old/customer.toml"), "");
    first.edit(
        directory.join("verifier.toml"),
        "issuer",
        "application_ca_file = 'old/customer.toml'\nissuer",
    );
    second.assert_refuses("two different files are called customer.toml", join);
}

/// The second keys of the login service, with this server share under this name.
fn second_keys(machine: &TestMachine, share_file: &str, share: String) -> LoginKeySet {
    let settings = format!(
        "server_share = '{share_file}'\nid_token_keys = ['id-token.pem']\n\
         previous = {{ customer = 'before.toml', server_share = 'server-share', last_day = 2999-01-01, detached = true }}"
    );
    let key = signing_key().to_pem().unwrap().to_string();
    let secrets = [("customer-2.key", key), (share_file, share)];

    LoginKeySet {
        customer: format!(
            "key_file = 'customer-2.key'\n{}",
            machine.pins(1, "shop-2", 2)
        ),
        settings: settings.parse().unwrap(),
        texts: vec![(
            machine.path("etc/dta/login/before.toml"),
            machine.read("etc/dta/login/customer.toml"),
        )],
        secrets: secrets
            .map(|(name, text)| (name.to_owned(), base::text::ZeroizingText::new(text)))
            .into(),
    }
}

#[test]
fn new_keys_overwrite_no_key_in_use() {
    let machine = TestMachine::with_login_files();
    let keys = second_keys(&machine, "server-share", server_share(2));
    machine.assert_refuses("server-share already exists with different content", || {
        keys.install(&machine.instance("login"))
    });
}

#[test]
fn keys_with_which_no_verifier_starts_do_not_take_effect() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let before = machine.read(login.config_file(ServerRole::Verifier));

    let keys = second_keys(&machine, "server-share-2", server_share(3));
    crate::testing::assert_refused(
        keys.install(&login),
        "is not the server share of these D-TAs",
    );
    assert_eq!(
        machine.read(login.config_file(ServerRole::Verifier)),
        before
    );
    assert!(!login.etc(key_set::OLD_KEYS_FILE).exists());
}

#[test]
fn only_old_keys_that_are_out_of_use_and_in_the_instances_directory_are_deleted() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    second_keys(&machine, "server-share-2", server_share(2))
        .install(&login)
        .unwrap();
    let shared = machine.write("shared.key", "");
    std::os::unix::fs::symlink(&shared, login.etc("link.key")).unwrap();
    let list = login.etc(key_set::OLD_KEYS_FILE);
    machine.write(
        &list,
        format!("{}link.key\n{}\n", machine.read(&list), shared.display()),
    );

    key_set::delete_old(&login).unwrap();
    assert!(!login.etc("customer.key").exists());
    for kept in ["server-share", "id-token.pem", "customer.toml", "link.key"] {
        assert!(login.etc(kept).exists(), "{kept}");
    }
}

#[test]
fn a_certificate_from_another_ca_replaces_the_one_in_use_only_by_force() {
    let machine = TestMachine::with_dta_files("");
    let install = |flags| {
        let args = machine.args(&format!("--self-signed {flags}"));
        crate::run_certificate(crate::CertificateCommand::Install(args))
    };
    machine.assert_refuses("callers trust another CA", || install(""));

    let key = machine.read("etc/dta/east/tls.key");
    install("--force").unwrap();
    assert!(machine.read("etc/dta/east/tls.key") != key);
}

#[test]
fn a_generated_certificate_has_a_p256_key() {
    let machine = TestMachine::new();
    let east = machine.instance("east");
    crate::certificate::generate_certificate(&east, "localhost", "", &machine.root).unwrap();

    let pem = fs::read_to_string(machine.root.join("tls.key")).unwrap();
    let key = rcgen::KeyPair::from_pem(&pem).unwrap();
    assert!(key.is_compatible(&rcgen::PKCS_ECDSA_P256_SHA256));
}

#[test]
fn no_flag_installs_a_certificate_that_callers_would_refuse() {
    let machine = TestMachine::with_dta_files("");
    let east = machine.instance("east");
    // After a restore, there may be no old certificate to compare with.
    fs::remove_file(east.etc("tls.pem")).unwrap();
    for (directory, host) in [("right", "127.0.0.1"), ("wrong", "localhost")] {
        fs::create_dir(machine.path(directory)).unwrap();
        let issuer = machine.instance(directory);
        crate::certificate::generate_certificate(&issuer, host, "", &machine.path(directory))
            .unwrap();
    }

    for (directory, refusal) in [
        ("wrong", "127.0.0.1"),
        ("right", "--ca-file does not contain the CA"),
    ] {
        let args: SetupArgs = machine.args(&format!(
            "east --tls-cert ~/{directory}/tls.pem --tls-key ~/{directory}/tls.key --ca-file ~/wrong/ca.pem"
        ));
        machine.assert_refuses(refusal, || {
            args.listener.apply(&east, ServerRole::Proxy, false)
        });
    }
}

#[test]
fn the_new_pins_are_kept_while_the_verifiers_file_is_damaged() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    machine.write(
        login.etc("next-customer.toml"),
        "the only pins of the new keys",
    );
    machine.write(
        login.config_file(ServerRole::Verifier),
        "customer = 'next-customer.toml'\n= [",
    );
    machine.assert_refuses("verifier.toml", || key_set::finalise(&login));
}

#[test]
fn a_damaged_hsm_file_is_ignored_only_if_another_hsm_is_the_active_one() {
    let machine = TestMachine::new();
    machine.write(
        "etc/dta/east/authority.toml",
        "hsm_socket = '/run/spare.sock'",
    );
    machine.write("etc/dta/east/hsm.toml", "socket = '/run/east.sock'");
    machine.write("etc/dta/spare/hsm.toml", "= [");
    let east = machine.instance("east");
    machine.assert_refuses("spare/hsm.toml", || east.active_hsm_instance());

    machine.write("etc/dta/third/hsm.toml", "socket = '/run/spare.sock'");
    assert_eq!(east.active_hsm_instance().unwrap().name, "third");
}
