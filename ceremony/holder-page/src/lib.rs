//! The screens of `dta-holder.html`, the one offline file that a holder needs.
//!
//! This crate is compiled to WebAssembly, and runs in a worker that ends with the holder's turn. It decides everything:
//! the script in `web/` only draws a [`Screen`], and sends back the [`Form`] that the holder has filled in. The checks
//! and the signatures are those of the crate `holder`, which `dta` uses too. The page has no access to the file system
//! or to age plugins: files and the time come with a form, and randomness from the worker.
//!
//! Each function that returns a `Step` is one screen, with the closure that takes its form. A [`Problem`] leaves the
//! holder on the same screen.

mod answer;
mod approve;
mod files;
mod form;
#[cfg(not(unix))]
mod host;
mod new_shares;
mod own_files;
mod problem;
mod screen;

use operator_protocol::session::SessionPurpose;

pub use form::{Form, Value};
pub use problem::Problem;
pub use screen::{Download, Field, Kind, Screen};

use screen::Step;

/// One holder's session with the page.
pub struct Visit {
    /// The current screen is the last. The holder can go back to the others.
    steps: Vec<Step>,
}

impl Default for Visit {
    fn default() -> Self {
        Self {
            steps: vec![choose_task()],
        }
    }
}

impl Visit {
    #[must_use]
    pub fn screen(&self) -> &Screen {
        &self.current().screen
    }

    /// Takes the current screen's form, and moves on to the next screen.
    pub fn submit(&mut self, form: &Form) -> Result<(), Problem> {
        let Some(next) = &self.current().next else {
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

    fn current(&self) -> &Step {
        self.steps.last().expect("a visit always has a screen")
    }
}

/// The holder says what the request is for before the page has seen it.
fn choose_task() -> Step {
    let tasks = vec![
        (SessionPurpose::Unlock.as_str(), "Unlock the D-TA"),
        (SessionPurpose::Drill.as_str(), "Take part in a drill"),
        (
            SessionPurpose::Reshare.as_str(),
            "Take part in a reshare, which deals new shares",
        ),
        (
            SessionPurpose::HsmAdd.as_str(),
            "Agree that an HSM is added",
        ),
        (
            SessionPurpose::HsmRemove.as_str(),
            "Agree that an HSM is removed",
        ),
        (
            SessionPurpose::Split.as_str(),
            "Agree to a split of a customer's key",
        ),
        ("approve", "Approve a plan"),
        ("new", "Make my key"),
        ("inspect", "Check my share"),
        ("passphrase", "Change my passphrase"),
    ];

    Screen::new("What do you want to do?")
        .say("Answer only a request that the operator has told you to expect.")
        .ask(Field::choice("task", "Choose one", tasks))
        .without_way_back()
        .then("Continue", |form| match form.text("task") {
            "approve" => Ok(approve::choose_files()),
            "new" => Ok(own_files::make_key()),
            "inspect" => Ok(own_files::check_share()),
            "passphrase" => Ok(own_files::change_passphrase()),
            purpose => purpose
                .parse()
                .map(answer::choose_files)
                .map_err(|_| Problem::at("task", "Choose what you want to do.")),
        })
}
