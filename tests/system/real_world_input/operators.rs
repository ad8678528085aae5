//! The files of operators: configurations with relative paths, and certificates.

use std::path::Path;

use crate::common::process::{CommandOutput, run};
use crate::common::shell_commands::shell;

#[test]
fn each_sample_and_the_doctor_say_where_relative_paths_lead() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/samples");
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path().canonicalize().unwrap();
    let etc = here.join("etc");
    let mut files = Vec::new();
    std::fs::create_dir(&etc).unwrap();
    let sh = |script: &str| -> CommandOutput { shell(&here, script).output().unwrap().into() };
    for (role, start, first_needed) in [
        ("authority", "the working directory", " ./var/lib/dta"),
        ("proxy", "the working directory", " ./etc/dta/tls."),
        ("hsm", "this file's directory", "/etc/./"),
        ("verifier", "this file's directory", " etc/"),
        ("portal", "this file's directory", " etc/tls."),
    ] {
        let text = std::fs::read_to_string(samples.join(format!("{role}.toml"))).unwrap();
        assert!(
            text.contains(&format!("Relative paths are resolved against {start}")),
            "{role}"
        );
        // Set every path, and make it relative.
        let relative: String = text
            .lines()
            .map(|line| match line.strip_prefix("# ") {
                Some(path) if path.contains(" = \"/") || path.contains(" = [\"/") => path,
                _ => line,
            })
            .map(|line| format!("{}\n", line.replace("\"/", "\"./")))
            .collect();
        let file = etc.join(format!("{role}.toml"));
        std::fs::write(
            &file,
            text.replace("\"/", "\"./")
                .replace("0.0.0.0:443", "127.0.0.1:0"),
        )
        .unwrap();
        let printed = sh(&format!("dta {role} --config etc/{role}.toml")).stderr;
        assert!(printed.contains(first_needed), "{role}: {printed}");
        let relative = relative.replace("# mail_from", "mail_from");
        std::fs::write(&file, &relative).unwrap();
        files.push((role, start, relative));
    }
    let printed = sh("dta doctor --config-dir etc").stdout;
    for (role, start, text) in files {
        let from_file = format!(
            "relative paths in {role}.toml are resolved against {}: ",
            etc.display()
        );
        let from_file = printed
            .lines()
            .find(|line| line.contains(&from_file))
            .unwrap_or_default();
        for line in text
            .lines()
            .filter(|line| !line.starts_with('#') && line.contains("\"./"))
        {
            let key = line.split(' ').next().unwrap();
            let is_named = match start == "the working directory" || key.ends_with("_command") {
                true => printed.contains(&format!(
                    "`{key}` in {role}.toml is relative to the working directory"
                )),
                false => from_file.contains(&format!("`{key}`")),
            };
            assert!(is_named, "{role}: {key}: {printed}");
        }
    }
    let state = format!(
        "here it is {}/var/lib/dta, under systemd /var/lib/dta",
        here.display()
    );
    assert!(printed.contains(&state), "{printed}");
}

#[test]
fn a_self_signed_certificate_suits_apples_devices_and_the_doctor_names_one_that_does_not() {
    let directory = tempfile::tempdir().unwrap();
    let sh = |script: &str| {
        let output = shell(directory.path(), script).output();
        CommandOutput::from(output.unwrap()).ok()
    };
    let setup = "dta setup east --public-authority localhost:8443 --softhsm --self-signed --root .";
    assert!(!sh(setup).contains("Apple"));
    let shown = sh("cd etc/dta/east; openssl verify -x509_strict -purpose sslserver -CAfile ca.pem tls.pem
        openssl x509 -in tls.pem -noout -text; openssl x509 -in tls.pem -noout -checkend $((824 * 86400)) || true");
    for part in [
        "TLS Web Server Authentication",
        "DNS:localhost",
        "ecdsa-with-SHA256",
        "Certificate will expire",
    ] {
        assert!(shown.contains(part), "{part}: {shown}");
    }
    for (more, fault) in [
        ("-days 30", "lacks the extended key usage serverAuth"),
        (
            "-days 826 -addext extendedKeyUsage=serverAuth",
            "is valid for more than 825 days",
        ),
    ] {
        let printed = sh(&format!(
            "openssl req -x509 -key etc/dta/east/tls.key -subj /CN=east -addext subjectAltName=DNS:localhost {more} \
             -addext basicConstraints=CA:FALSE -out etc/dta/east/tls.pem; dta doctor --root ."
        ));
        assert!(
            printed.contains(&format!("`tls_cert` {fault}, so Apple's devices refuse it")),
            "{printed}"
        );
    }
    assert!(!sh(&format!("rm etc/dta/east/tls.pem; {setup}")).contains("Apple"));
}

#[test]
fn a_secret_that_is_passed_as_a_configuration_is_not_quoted() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    let refusal = |command: &str, text: &str| {
        std::fs::write(&file, text).unwrap();
        let output = run(&format!("{command} --config {file:?}"), &[]);
        assert_ne!(output.code, 0, "{command}");
        output.stdout + &output.stderr
    };

    for command in [
        "hsm",
        "authority",
        "proxy",
        "verifier",
        "portal",
        "request log",
        "request split",
    ] {
        for secret in [
            "swordfish and chips\n",
            "swordfish==",
            "\u{feff}# created today\r\nswordfish\r\n",
            "{\"share\": \"swordfish\"}\n",
            "#swordfish\n",
            "PORT=8080\nCLIENT_SECRET=swordfish\n",
        ] {
            let message = refusal(command, secret);
            assert!(!message.contains("swordfish"), "{command}: {message}");
        }

        let message = refusal(command, "a = 1\nb = one\n");
        let expected = "at line 2, column 5: string values must be quoted";
        assert!(message.contains(expected), "{command}: {message}");
    }
}
