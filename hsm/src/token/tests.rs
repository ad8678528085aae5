//! The token in this process. SoftHSM2 finds its token through the environment, so each test starts
//! this binary again with only itself to run and `SOFTHSM2_CONF` set.

mod unsafe_keys;

use std::path::{Path, PathBuf};
use std::process::Command;

use cryptoki::error::{Error, RvError};
use cryptoki::session::UserType;

use super::aes_seal_key::GcmCallStyle;
use super::login::login_error;
use super::*;
use crate::harness::SoftHsm;
use crate::token::keys::seal_key;
use hsm_client::types::HsmPinState;

const CONFIG_VARIABLE: &str = "DTA_HSM_TOKEN_TEST_CONFIG";

/// Runs `check` with a token, in a separate process.
fn with_token(test: &str, check: impl Fn(&Pkcs11Token)) {
    if let Some(config) = std::env::var_os(CONFIG_VARIABLE).map(PathBuf::from) {
        return check(&Pkcs11Token::new(Config::read(&config).unwrap()));
    }
    let softhsm = SoftHsm::new().unwrap();
    let (name, value) = softhsm.environment();
    let output = Command::new(std::env::current_exe().unwrap())
        .args([&format!("token::tests::{test}"), "--exact", "--nocapture"])
        .env(name, value)
        .env(CONFIG_VARIABLE, softhsm.config_path())
        .output()
        .unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success() && out.contains("1 passed"),
        "{out}\n{errors}"
    );
}

#[test]
fn what_a_caller_asked_for_is_not_begun_once_it_is_gone() {
    with_token(
        "what_a_caller_asked_for_is_not_begun_once_it_is_gone",
        |token| {
            let (served, caller) = UnixStream::pair().unwrap();
            let label: KeyLabel = "seal-late".parse().unwrap();
            let turn = token.shared.state.try_lock_for(QUEUE_TIMEOUT).unwrap();
            std::thread::scope(|scope| {
                let asked = scope.spawn(|| token.for_caller(&served).create_seal_key(&label));
                // The caller disconnects during another caller's turn.
                drop(caller);
                drop(turn);
                assert_eq!(asked.join().unwrap(), Err(HsmError::CallerGone {}));
            });
            assert!(!token.seal_key_exists(&label).unwrap());
            let (served, _caller) = UnixStream::pair().unwrap();
            served.shutdown(std::net::Shutdown::Read).unwrap();
            // A server that stops reading finishes what it has read.
            token.for_caller(&served).create_seal_key(&label).unwrap();
        },
    );
}

#[test]
fn both_ways_of_calling_seal_and_open_each_others_output() {
    with_token(
        "both_ways_of_calling_seal_and_open_each_others_output",
        |token| {
            let label: KeyLabel = "seal-1".parse().unwrap();
            token.create_seal_key(&label).unwrap();
            let whole = token.seal(&label, b"aad", b"secret").unwrap();
            set_calls(token, GcmCallStyle::MultiPart);
            let in_parts = token.seal(&label, b"aad", b"secret").unwrap();
            assert_eq!(
                token.open(&label, b"aad", &whole).unwrap().as_slice(),
                b"secret"
            );
            token.check_seal_key(&label).unwrap();
            let refused = token.open(&label, b"other", &whole).unwrap_err();
            assert!(matches!(refused, HsmError::DoesNotOpen { .. }), "{refused}");
            set_calls(token, GcmCallStyle::OneShot);
            assert_eq!(
                token.open(&label, b"aad", &in_parts).unwrap().as_slice(),
                b"secret"
            );
        },
    );
}

#[test]
fn a_new_session_goes_on_with_the_same_login_and_key_handles() {
    with_token(
        "a_new_session_goes_on_with_the_same_login_and_key_handles",
        |token| {
            let label: KeyLabel = "seal-1".parse().unwrap();
            token.create_seal_key(&label).unwrap();
            token
                .with_session(TokenRetryPolicy::IfLost, |login, _| {
                    let before = seal_key(login, &label)?;
                    aes_seal_key::switch_to_multi_part(login)?;
                    assert_eq!(seal_key(login, &label)?, before);
                    aes_seal_key::round_trip(login, before)
                })
                .unwrap();
        },
    );
}

#[test]
fn our_own_reading_of_the_token_agrees_with_the_binding() {
    with_token(
        "our_own_reading_of_the_token_agrees_with_the_binding",
        |token| {
            let info = token.info().unwrap();
            token
                .with_session(TokenRetryPolicy::IfLost, |login, _| {
                    let theirs = login.pkcs11.get_token_info(login.slot)?;
                    assert_eq!(info.label, theirs.label());
                    assert_eq!(info.serial, theirs.serial_number());
                    assert_eq!(info.manufacturer, theirs.manufacturer_id());
                    assert_eq!(info.model, theirs.model());
                    assert_eq!(info.firmware, theirs.firmware_version().to_string());
                    Ok(())
                })
                .unwrap();
        },
    );
}

#[test]
fn p256_is_taken_where_the_token_cannot_do_ed25519() {
    with_token("p256_is_taken_where_the_token_cannot_do_ed25519", |token| {
        let label: KeyLabel = "node-1".parse().unwrap();
        let made = token
            .with_session(TokenRetryPolicy::IfLost, |login, _| {
                node_key::generate(
                    login,
                    &label,
                    &[hsm_client::types::HsmNodeKeyAlgorithm::EcdsaP256],
                )?;
                node_key::find(login, &label)
            })
            .unwrap();
        assert_eq!(
            (made.alg.as_str(), made.public_key.len()),
            ("ecdsa-p256", 65)
        );
        assert_eq!(token.find_node_key(&label).unwrap(), made);
        let signature = token.sign(&label, b"message").unwrap();
        let verifier = aws_lc_rs::signature::UnparsedPublicKey::new(
            &aws_lc_rs::signature::ECDSA_P256_SHA256_FIXED,
            &made.public_key,
        );
        verifier.verify(b"message", &signature).unwrap();
    });
}

#[test]
fn a_token_that_can_neither_is_told_by_the_mechanisms_it_lacks() {
    with_token(
        "a_token_that_can_neither_is_told_by_the_mechanisms_it_lacks",
        |token| {
            let label: KeyLabel = "node-1".parse().unwrap();
            let refused = token.with_session(TokenRetryPolicy::IfLost, |login, _| {
                node_key::generate(login, &label, &[])
            });
            let error = refused.unwrap_err().to_string();
            let expected = "does not support CKM_EDDSA with Ed25519 or CKM_ECDSA with P-256";
            assert!(error.ends_with(expected), "{error}");
        },
    );
}

#[test]
fn of_two_versions_of_a_data_object_the_higher_counts_and_the_next_write_clears_up() {
    let test = "of_two_versions_of_a_data_object_the_higher_counts_and_the_next_write_clears_up";
    with_token(test, |token| {
        let label: KeyLabel = "manifest".parse().unwrap();
        token.put_data(&label, b"old").unwrap();
        token
            .with_session(TokenRetryPolicy::IfLost, |login, _| {
                let session = &login.session;
                data_objects::create(session, (DataObjectVisibility::User, 2), &label, b"new")?;
                assert_eq!(
                    data_objects::get(session, DataObjectVisibility::User, &label)?,
                    b"new"
                );
                data_objects::put(session, DataObjectVisibility::User, &label, b"newest")?;
                let class = cryptoki::object::ObjectClass::DATA;
                assert_eq!(keys::find_all(&login.session, class, &label)?.len(), 1);
                Ok(())
            })
            .unwrap();
        assert_eq!(token.get_data(&label).unwrap(), b"newest");
    });
}

#[test]
fn a_public_object_of_a_private_ones_label_is_as_good_as_not_there() {
    let test = "a_public_object_of_a_private_ones_label_is_as_good_as_not_there";
    with_token(test, |token| {
        let label: KeyLabel = "dta-anchor-1".parse().unwrap();
        let plant = |number: u64| {
            let planted = token.with_session(TokenRetryPolicy::IfLost, |login, _| {
                let readers = (DataObjectVisibility::Everybody, number);
                Ok(data_objects::create(
                    &login.session,
                    readers,
                    &label,
                    b"planted",
                )?)
            });
            planted.unwrap();
        };
        // Plant a public object with the maximum version, both before and after a private one exists.
        plant(u64::MAX);
        let missing = token.get_data(&label).unwrap_err();
        assert!(matches!(missing, HsmError::KeyMissing { .. }), "{missing}");
        token.put_data(&label, b"old").unwrap();
        plant(999);
        assert_eq!(token.get_data(&label).unwrap(), b"old");
        token.put_data(&label, b"new").unwrap();
        assert_eq!(token.get_data(&label).unwrap(), b"new");
    });
}

#[test]
fn a_note_of_the_highest_version_does_not_keep_the_officer_from_writing_the_next_one() {
    let test = "a_note_of_the_highest_version_does_not_keep_the_officer_from_writing_the_next_one";
    with_token(test, |token| {
        let label: KeyLabel = "dta-admin-1".parse().unwrap();
        let written = token.with_session(TokenRetryPolicy::IfLost, |login, _| {
            let session = &login.session;
            let everybody = DataObjectVisibility::Everybody;
            data_objects::create(session, (everybody, u64::MAX), &label, b"planted")?;
            data_objects::put(session, everybody, &label, b"note")?;
            assert_eq!(data_objects::get(session, everybody, &label)?, b"note");
            assert_eq!(data_objects::find(session, everybody, &label)?.len(), 1);
            Ok(())
        });
        written.unwrap();
    });
}

#[test]
fn a_refused_pin_is_not_offered_again_even_if_it_would_be_right_by_now() {
    let test = "a_refused_pin_is_not_offered_again_even_if_it_would_be_right_by_now";
    with_token(test, |token| {
        let directory = token.shared.config.socket.parent().unwrap();
        let pin_file = directory.join("pin");
        std::fs::write(&pin_file, "00000").unwrap();
        let refused = token.ping().unwrap_err();
        assert!(matches!(refused, HsmError::WrongPin { .. }), "{refused}");

        let so_pin = std::fs::read_to_string(directory.join("so-pin")).unwrap();
        set_user_pin(token, &so_pin, "00000");
        assert_eq!(token.ping().unwrap_err(), refused);
        set_user_pin(token, &so_pin, "11111");
        std::fs::write(&pin_file, "11111").unwrap();
        token.ping().unwrap();
    });
}

/// SoftHSM2 never locks a PIN, so this tests the codes directly.
#[test]
fn no_pin_is_offered_without_the_marker_that_protects_its_attempts() {
    with_token(
        "no_pin_is_offered_without_the_marker_that_protects_its_attempts",
        |_| {
            let file = PathBuf::from(std::env::var_os(CONFIG_VARIABLE).unwrap());
            let mut config = Config::read(&file).unwrap();
            let directory = file.with_file_name("run");
            config.socket = directory.join("hsm.sock");
            let token = Pkcs11Token::new(config);
            let label: KeyLabel = "seal-any".parse().unwrap();

            let error = token.seal_key_exists(&label).unwrap_err().to_string();
            assert!(error.contains("hsm.sock.login: cannot create"), "{error}");
            std::fs::create_dir(directory).unwrap();
            assert_eq!(token.seal_key_exists(&label), Ok(false));
        },
    );
}

#[test]
fn a_locked_pin_is_told_by_the_code_or_by_the_flag() {
    use cryptoki::context::Function::Login;
    let token = HsmTokenId {
        label: "acme".to_owned(),
        serial: "7".to_owned(),
    };
    let told = |code, tries| login_error(&Error::Pkcs11(code, Login), &token, tries).unwrap();
    for locked in [
        told(RvError::PinLocked, HsmPinState::Normal),
        told(RvError::PinIncorrect, HsmPinState::Locked),
    ] {
        assert_eq!(
            locked.to_string(),
            "the user PIN of token \"acme\" (serial 7) is locked"
        );
        assert!(locked.remedy().unwrap().contains("security officer"));
    }
    let last = told(RvError::PinIncorrect, HsmPinState::FinalTry);
    assert!(
        last.to_string()
            .ends_with("(FINAL_TRY: the next wrong PIN locks it)")
    );
    assert!(
        last.remedy()
            .unwrap()
            .starts_with("only one attempt is left")
    );
    let unusable = told(RvError::UserPinNotInitialized, HsmPinState::Normal).to_string();
    assert!(
        unusable.contains("CKR_USER_PIN_NOT_INITIALIZED"),
        "{unusable}"
    );
}

#[test]
fn a_caller_who_waited_for_a_login_at_a_pin_pad_is_told_so() {
    let softhsm = SoftHsm::new().unwrap();
    let token = Pkcs11Token::new(Config::read(&softhsm.config_path()).unwrap());
    assert!(
        token
            .queue_timeout_error()
            .remedy()
            .unwrap()
            .contains("network")
    );

    token.shared.is_at_pin_pad.store(true, Ordering::Relaxed);
    let told = token.queue_timeout_error();
    assert_eq!(
        told.to_string(),
        "the HSM did not answer within 15 s while logging in; the token has a PIN pad (PED) and may want a login there"
    );
    assert!(told.remedy().unwrap().contains("activate the partition"));
}

#[test]
fn a_module_path_that_is_a_directory_is_not_loadable() {
    let problem = Pkcs11Module::load(Path::new("/tmp"))
        .err()
        .map(|e| e.to_string());
    assert!(
        problem
            .as_deref()
            .is_some_and(|p| p.contains("cannot be loaded")),
        "{problem:?}"
    );
}

fn set_calls(token: &Pkcs11Token, calls: GcmCallStyle) {
    token
        .with_session(TokenRetryPolicy::IfLost, |login, _| {
            login.gcm = calls;
            Ok(())
        })
        .unwrap();
}

/// Sets the user PIN as the security officer would with the vendor's tool.
fn set_user_pin(token: &Pkcs11Token, so_pin: &str, pin: &str) {
    let mut state = token.acquire().unwrap();
    let module = state.module.as_mut().unwrap();
    module.start().unwrap();
    let (slot, _) = module
        .find_token(&token.shared.config.token_label, None)
        .unwrap();
    let session = module.library().open_rw_session(slot).unwrap();
    session
        .login(UserType::So, Some(&so_pin.to_owned().into()))
        .unwrap();
    session.init_pin(&pin.to_owned().into()).unwrap();
}

#[test]
fn a_session_that_was_logged_out_does_not_make_a_key_pass_for_gone() {
    with_token(
        "a_session_that_was_logged_out_does_not_make_a_key_pass_for_gone",
        |token| {
            let label: KeyLabel = "seal-1".parse().unwrap();
            let log_out = || {
                token
                    .with_session(TokenRetryPolicy::IfLost, |login, _| {
                        Ok(login.session.logout()?)
                    })
                    .unwrap()
            };
            log_out();
            token.create_seal_key(&label).unwrap();
            log_out();
            assert!(token.seal_key_exists(&label).unwrap());
            log_out();
            assert_eq!(token.destroy_key(&label), Ok(1));
        },
    );
}

#[test]
fn a_missing_token_counts_as_unreachable_and_a_refused_pin_does_not() {
    with_token(
        "a_missing_token_counts_as_unreachable_and_a_refused_pin_does_not",
        |token| {
            let hour = Duration::from_secs(3_600);
            let path = |name: &str| token.shared.config.socket.with_file_name(name);
            std::fs::rename(path("tokens"), path("away")).unwrap();
            token.ping().unwrap_err();
            assert!(token.unavailable_for(Instant::now() + hour) >= hour);
            std::fs::rename(path("away"), path("tokens")).unwrap();
            std::fs::write(path("pin"), "00000").unwrap();
            assert!(matches!(token.ping(), Err(HsmError::WrongPin { .. })));
            assert_eq!(token.unavailable_for(Instant::now() + hour), Duration::ZERO);
        },
    );
}
