//! The record of what an operator has agreed to do with an instance. It is also the lock that keeps a second run out.
//!
//! The record has no stage. Holders can end a restore with `dta unlock`, which knows nothing of this file, so how far an
//! operation has come follows from the machine's [facts].

use std::cell::RefCell;
use std::fs::{self, File, TryLockError};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use base::error::{conflict, failed};
use base::files::{DraftFile, FileVisibility, low_level};
use base::{Error, Result};
use cli_support::Instance;
use cli_support::instance_files::create_error;
use quorum::FormatVersion1;
use serde::{Deserialize, Serialize};

use crate::facts;
use crate::writing::remove_if_exists;

pub(crate) const INTENT_FILE: &str = "intent.json";
/// The record's name, and then the names of the markers that releases up to 0.10.0 wrote in its place.
pub(crate) const INTENT_FILES: [&str; 3] = [INTENT_FILE, "restoring", "founding"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Intent {
    /// From the beginning of the initial key ceremony until its records are verified.
    Initialise,
    /// From the operator's consent until the first backup of the restored instance.
    Restore(RestoreIntent),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RestoreIntent {
    /// The name of the backup's state file.
    pub(crate) backup: String,
    /// The hash of the configuration that the operator has reviewed. Earlier releases recorded none.
    pub(crate) hash: Option<String>,
    /// Whether the instance's configuration was there before the restore.
    pub(crate) was_set_up: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct IntentDocument {
    v: FormatVersion1,
    intent: Intent,
}

/// The operation that the operator has begun, and has yet to finish.
pub(crate) fn unfinished(instance: &Instance) -> Result<Option<Intent>> {
    Ok(match OpenRecord::find(instance)?.map(|it| it.intent) {
        Some(Intent::Restore(_)) if crate::restore::is_over(instance)? => None,
        intent => intent,
    })
}

/// Whether a command is carrying out an operation right now.
pub(crate) fn is_running(instance: &Instance) -> bool {
    File::open(instance.etc(INTENT_FILE))
        .is_ok_and(|record| matches!(record.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// One run's access to an instance's record. The run holds the lock from the moment at which it finds or writes one.
pub(crate) struct IntentRecord {
    instance: Instance,
    locked: RefCell<Option<OpenRecord>>,
}

impl IntentRecord {
    pub(crate) fn of(instance: &Instance) -> Self {
        Self {
            instance: instance.clone(),
            locked: RefCell::default(),
        }
    }

    /// Reads and locks the record, if there is one. Refuses while another run has it.
    pub(crate) fn observe(&self) -> Result<Option<Intent>> {
        if self.locked.borrow().is_none()
            && let Some(found) = OpenRecord::find(&self.instance)?
        {
            // Another run may have replaced or removed the file since it was opened.
            found.file.try_lock().map_err(|_| self.busy_error())?;
            if found.file.metadata().map_err(failed)?.nlink() == 0 {
                return Err(self.busy_error());
            }

            let marked = (!found.path.ends_with(INTENT_FILE)).then(|| found.intent.clone());
            self.locked.replace(Some(found));
            marked.map_or(Ok(()), |intent| self.begin(intent))?;
        }
        Ok(self.intent())
    }

    /// The intent as this run has last observed or written it.
    pub(crate) fn intent(&self) -> Option<Intent> {
        self.locked.borrow().as_ref().map(|it| it.intent.clone())
    }

    /// Records an intent. It replaces only a record that this run has observed.
    pub(crate) fn begin(&self, intent: Intent) -> Result {
        let path = self.instance.etc(INTENT_FILE);
        fs::create_dir_all(self.instance.config_dir()).map_err(create_error(&path))?;
        let document = base::json::canonical(&IntentDocument {
            v: FormatVersion1,
            intent: intent.clone(),
        });

        // The file is locked before it gets its name.
        let draft = DraftFile::new(&path, FileVisibility::Public)?;
        let mut file = draft.file().try_clone().map_err(failed)?;
        let written = file.write_all(&document).and_then(|()| file.lock());
        written.map_err(|error| draft.write_error(error))?;
        match self.intent() {
            Some(_) => draft.replace()?,
            None => draft.create()?,
        }

        self.locked.replace(Some(OpenRecord { path, file, intent }));
        self.remove(&INTENT_FILES[1..])
    }

    /// Lets child processes inherit the lock, since a ceremony may outlive the command that has started it.
    pub(crate) fn share_lock(&self) -> Result {
        let Some(record) = &*self.locked.borrow() else {
            return Ok(());
        };
        rustix::io::fcntl_setfd(&record.file, rustix::io::FdFlags::empty()).map_err(failed)
    }

    pub(crate) fn end(&self) -> Result {
        self.remove(&INTENT_FILES)?;
        self.locked.take();
        Ok(())
    }

    fn remove(&self, names: &[&str]) -> Result {
        for path in names.iter().rev().map(|name| self.instance.etc(name)) {
            remove_if_exists(&path)?;
        }
        Ok(())
    }

    fn busy_error(&self) -> Error {
        let name = &self.instance.name;
        conflict(format!(
            "a restore or an initialisation of {name} is under way in another process"
        ))
        .remedy_is("wait for it to finish, and run the same command again")
    }
}

struct OpenRecord {
    path: PathBuf,
    file: File,
    intent: Intent,
}

impl OpenRecord {
    fn find(instance: &Instance) -> Result<Option<Self>> {
        for name in INTENT_FILES {
            let path = instance.etc(name);
            let Some(file) = facts::if_present(&path, low_level::open_regular(&path))? else {
                continue;
            };

            let intent = std::io::read_to_string(&file).and_then(|text| parse(name, &text));
            let intent = intent.map_err(|error| {
                failed(format!("cannot read {}", path.display()))
                    .because(error)
                    .remedy_is("use the release that has begun this operation, or remove that file to begin again")
            })?;
            return Ok(Some(Self { path, file, intent }));
        }
        Ok(None)
    }
}

fn parse(name: &str, text: &str) -> std::io::Result<Intent> {
    Ok(match name {
        "founding" => Intent::Initialise,
        "restoring" => Intent::Restore(RestoreIntent {
            backup: text.lines().next().unwrap_or_default().to_owned(),
            hash: (text.lines()).find_map(|line| Some(line.strip_prefix("sha256 ")?.to_owned())),
            was_set_up: text.ends_with("\nwas set up"),
        }),
        _ => serde_json::from_str::<IntentDocument>(text)?.intent,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestMachine, assert_refused};

    #[test]
    fn one_run_at_a_time_has_the_record() {
        let machine = TestMachine::new();
        let east = machine.instance("east");
        let [first, second] = [(); 2].map(|()| IntentRecord::of(&east));
        assert_eq!(second.observe().unwrap(), None);

        // The second round replaces the file.
        for _ in 0..2 {
            first.begin(Intent::Initialise).unwrap();
            assert!(is_running(&east));
            assert_refused(second.observe(), "under way in another process");
            assert_refused(second.begin(Intent::Initialise), "already exists");
        }
        assert_eq!(
            machine.read(east.etc(INTENT_FILE)),
            r#"{"intent":"initialise","v":1}"#
        );

        first.end().unwrap();
        assert!(!is_running(&east));
        assert_eq!(second.observe().unwrap(), None);
    }

    #[test]
    fn the_markers_of_earlier_releases_are_taken_over() {
        for (name, text, record) in [
            ("founding", "", r#""initialise""#),
            (
                "restoring",
                "a.backup",
                r#"{"restore":{"backup":"a.backup","hash":null,"was_set_up":false}}"#,
            ),
            (
                "restoring",
                "a.backup\nsha256 5eed\nwas set up",
                r#"{"restore":{"backup":"a.backup","hash":"5eed","was_set_up":true}}"#,
            ),
        ] {
            let machine = TestMachine::new();
            let east = machine.instance("east");
            let marker = machine.write(east.etc(name), text);
            let intent = Some(serde_json::from_str(record).unwrap());
            assert_eq!(unfinished(&east).unwrap(), intent);

            assert_eq!(IntentRecord::of(&east).observe().unwrap(), intent);
            assert!(!marker.exists());
            assert_eq!(unfinished(&east).unwrap(), intent);
        }
    }
}
