//! The screens of `dta-holder.html`, the one offline file that a holder needs.
//!
//! This crate is compiled to WebAssembly, and runs in a worker that ends with the holder's turn. It decides everything:
//! the script in `web/` only draws a [`PageScreen`], and sends back the [`ScreenForm`] that the holder has filled in. The checks
//! and the signatures are those of the crate `holder`, which `dta` uses too. The page has no access to the file system
//! or to age plugins: files and the time come with a form, and randomness from the worker.
//!
//! Each function that returns a `PageStep` is one screen, with the closure that takes its form. A [`ScreenError`] leaves the
//! holder on the same screen.

mod answer_request;
mod approve_plan;
mod file_inputs;
mod form;
mod key_management;
mod new_shares;
mod screen;
mod screen_error;
#[cfg(not(unix))]
mod wasm_interface;

use operator_protocol::session::SessionPurpose;

pub use form::{FormValue, ScreenForm};
pub use screen::{FileDownload, InputKind, PageScreen, ScreenField};
pub use screen_error::ScreenError;

use screen::PageStep;

/// One holder's session with the page.
pub struct HolderPageSession {
    /// The current screen is the last. The holder can go back to the others.
    steps: Vec<PageStep>,
}

impl Default for HolderPageSession {
    fn default() -> Self {
        Self {
            steps: vec![choose_task()],
        }
    }
}

impl HolderPageSession {
    #[must_use]
    pub fn screen(&self) -> &PageScreen {
        &self.current().screen
    }

    /// Takes the current screen's form, and moves on to the next screen.
    pub fn submit(&mut self, form: &ScreenForm) -> Result<(), ScreenError> {
        let Some(next) = &self.current().on_submit else {
            return Ok(());
        };
        let step = next(form)?;

        // Drop the earlier steps, because their closures hold the decrypted key.
        if !step.screen.can_go_back {
            self.steps.clear();
        }
        self.steps.push(step);
        Ok(())
    }

    pub fn go_back(&mut self) {
        if self.steps.len() > 1 {
            self.steps.pop();
        }
    }

    fn current(&self) -> &PageStep {
        self.steps.last().expect("a visit always has a screen")
    }
}

/// The holder says what the request is for before the page has seen it.
fn choose_task() -> PageStep {
    let tasks = vec![
        (SessionPurpose::Unlock.as_str(), "Unlock the D-TA"),
        (SessionPurpose::Drill.as_str(), "Take part in a drill"),
        (
            SessionPurpose::Reshare.as_str(),
            "Take part in a reshare, which creates new shares",
        ),
        (SessionPurpose::HsmAdd.as_str(), "Agree to adding an HSM"),
        (
            SessionPurpose::HsmRemove.as_str(),
            "Agree to removing an HSM",
        ),
        (
            SessionPurpose::Split.as_str(),
            "Agree to a split of a customer's key",
        ),
        ("read", "Read a plan"),
        ("approve", "Approve a plan"),
        ("new", "Generate my key"),
        ("inspect", "Check my share"),
        ("passphrase", "Change my passphrase"),
    ];

    PageScreen::new("What do you want to do?")
        .with_text("Answer only a request that the operator has told you to expect.")
        .with_field(ScreenField::choice("task", "Choose one", tasks))
        .without_way_back()
        .on_submit("Continue", |form| match form.text("task") {
            "read" => Ok(approve_plan::choose_plan_to_read()),
            "approve" => Ok(approve_plan::choose_files()),
            "new" => Ok(key_management::generate_key()),
            "inspect" => Ok(key_management::check_share()),
            "passphrase" => Ok(key_management::change_passphrase()),
            purpose => purpose
                .parse()
                .map(answer_request::choose_files)
                .map_err(|_| ScreenError::in_field("task", "Choose what you want to do.")),
        })
}
