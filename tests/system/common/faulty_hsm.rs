//! An HSM that is lost in the middle of a command, or refuses one function: a PKCS#11 module in front of SoftHSM2's.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use hsm::harness::{SoftHsm, softhsm_module};

use super::process::{Ran, dta};

/// The module, and an `hsm.toml` that names it beside the token's own.
pub struct FaultyHsm {
    own_config: String,
    config: String,
    environment: Vec<(String, String)>,
    directory: tempfile::TempDir,
}

/// The fault to simulate.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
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
        fault: Fault,
        arguments: &[S],
        environment: &[(&str, &str)],
    ) -> Ran {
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
            Fault::None => {}
            Fault::LostAt(call) => {
                command.env("DTA_HSM_LOST_AT", call.to_string());
            }
            Fault::Refuses(function) => {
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
pub fn objects(hsm: &SoftHsm) -> usize {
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
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", "-O2", "-o"])
        .arg(library)
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join(source))
        .arg("-ldl")
        .status()
        .expect("packaging/scripts/prerequisites.sh tests installs a C compiler");
    assert!(built.success(), "{source}");
}

/// Kills a `dta hsm` that is at work. SoftHSM2 empties a token's own file before it rewrites it, so a kill in between
/// would destroy the token. A real HSM survives that, so the file is put back.
pub fn kill_at_work(hsm: &mut SoftHsm) {
    let tokens = std::fs::read_dir(hsm.token_directory()).unwrap();
    let whole = |token: PathBuf| {
        let file = token.join("token.object");
        let mut reads = std::iter::repeat_with(|| std::fs::read(&file).unwrap());
        let bytes = reads.find(|bytes| !bytes.is_empty()).unwrap();
        (file, bytes)
    };
    let before: Vec<_> = tokens.map(|token| whole(token.unwrap().path())).collect();
    hsm.kill();
    for (file, bytes) in before {
        if std::fs::read(&file).unwrap().is_empty() {
            std::fs::write(file, bytes).unwrap();
        }
    }
}
