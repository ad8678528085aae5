//! An HSM that is lost in the middle of a command, or refuses one function: a PKCS#11 module in front of SoftHSM2's.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hsm::harness::{SoftHsm, softhsm_module};

use super::process::{CommandOutput, dta};

/// The module, and an `hsm.toml` that names it beside the token's own.
pub struct FaultyHsm {
    own_config: String,
    config: String,
    environment: Vec<(String, String)>,
    directory: tempfile::TempDir,
}

/// The fault to simulate.
#[derive(Clone, Copy, Debug)]
pub enum InjectedHsmFault {
    None,
    /// The HSM stops answering at this PKCS#11 call of a command, counted from 1.
    LostAt(usize),
    /// It never performs this function.
    Refuses(&'static str),
}

impl FaultyHsm {
    pub fn in_front_of(token: &SoftHsm) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let module = directory.path().join("hsm.so");
        compile("tests/system/faults/hsm.c", &module);
        let real = softhsm_module().expect("SoftHSM2 is installed");
        let own = std::fs::read_to_string(token.config_path()).expect("its hsm.toml");
        let faulty = own.replace(&format!("{real:?}"), &format!("{module:?}"));
        assert_ne!(own, faulty);
        let config = token.directory().join("faulty.toml");
        super::write_private(&config, &faulty);
        let (name, value) = token.environment();
        let text = |text: &Path| text.display().to_string();
        Self {
            own_config: text(&token.config_path()),
            config: text(&config),
            environment: vec![
                (name.to_string_lossy().into_owned(), text(Path::new(&value))),
                ("DTA_HSM_MODULE".to_owned(), text(&real)),
                (
                    "DTA_HSM_CALLS".to_owned(),
                    text(&directory.path().join("calls")),
                ),
            ],
            directory,
        }
    }

    /// Runs `dta` with these arguments, substituting the faulty `hsm.toml` for the token's own.
    pub fn run<S: AsRef<str>>(
        &self,
        fault: InjectedHsmFault,
        arguments: &[S],
        environment: &[(&str, &str)],
    ) -> CommandOutput {
        let _ = std::fs::remove_file(self.directory.path().join("calls"));
        let mut command = Command::new(dta());
        for argument in arguments {
            match argument.as_ref() == self.own_config {
                true => command.arg(&self.config),
                false => command.arg(argument.as_ref()),
            };
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        command.envs(environment.iter().copied());
        match fault {
            InjectedHsmFault::None => {}
            InjectedHsmFault::LostAt(call) => {
                command.env("DTA_HSM_LOST_AT", call.to_string());
            }
            InjectedHsmFault::Refuses(function) => {
                command.env("DTA_HSM_REFUSES", function);
            }
        }
        let output = command.stdin(Stdio::null()).output();
        output.expect("the binary under test can be run").into()
    }

    /// How many PKCS#11 calls the last command made.
    pub fn calls(&self) -> usize {
        let calls = std::fs::metadata(self.directory.path().join("calls"));
        usize::try_from(calls.map_or(0, |facts| facts.len())).expect("a few hundred")
    }
}

/// The number of objects on a token. SoftHSM2 uses one file for each, plus one for the token's own data.
pub fn object_count(hsm: &SoftHsm) -> usize {
    let files = |directory: &Path| -> Vec<PathBuf> {
        let entries = std::fs::read_dir(directory).expect("a readable directory");
        entries
            .map(|entry| entry.expect("an entry").path())
            .collect()
    };
    let tokens = files(&hsm.token_directory());
    let of_all = tokens.iter().flat_map(|token| files(token));
    of_all
        .filter(|path| path.extension().is_some_and(|end| end == "object"))
        .filter(|path| !path.ends_with("token.object"))
        .count()
}

/// Compiles one of the C files of the tests as a shared library.
pub fn compile(source: &str, library: &Path) {
    compile_with(source, library, &[]);
}

fn compile_with(source: &str, library: &Path, flags: &[&str]) {
    // A process may have loaded an earlier copy, which must not be written over.
    let _ = std::fs::remove_file(library);
    std::fs::copy(test_support::shims::compile(source, flags), library)
        .expect("a writable directory");
}

/// Restarts a `dta hsm` behind the module, so that [`kill_between_calls`] can see its calls.
pub fn watch_calls(hsm: &mut SoftHsm) {
    let real = softhsm_module().unwrap();
    let module = hsm.directory().join("hsm.so");
    let flag = format!("-DMODULE={real:?}");
    compile_with("tests/system/faults/hsm.c", &module, &[&flag]);
    let own = std::fs::read_to_string(hsm.config_path()).unwrap();
    let watched = own.replace(&format!("{real:?}"), &format!("{module:?}"));
    assert_ne!(own, watched);
    std::fs::write(hsm.config_path(), watched).unwrap();
    hsm.start_with(dta()).unwrap();
}

/// Kills a `dta hsm` that is at work, between two PKCS#11 calls. An HSM makes a call whole or not at all. SoftHSM2
/// writes its files in several steps, and a kill in between leaves an empty token or a key without a label.
pub fn kill_between_calls(hsm: &mut SoftHsm) {
    let calls = std::fs::File::open(hsm.environment().1).unwrap();
    calls.lock().unwrap();
    hsm.kill();
    // A kill around `C_Login` makes the next process hold the PIN back until an operator restarts it.
    let _ = std::fs::remove_file(hsm.socket().with_extension("sock.login"));
    // A child that another test is just starting has a copy of the descriptor, so closing would not do.
    calls.unlock().unwrap();
}
