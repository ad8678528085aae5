//! Checks an HSM's health with a short timeout. Concurrent callers share one probe.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use base::sync::lock;
use quorum::ManifestChain;

use super::token::Token;

/// `dta status` gives up shortly after this timeout.
const PATIENCE: Duration = Duration::from_secs(2);

pub(crate) struct Probe {
    token: Token,
    last: Mutex<Option<Arc<Question>>>,
}

/// Why an HSM is not ready, and what to do.
#[derive(Clone)]
pub(crate) struct NotReady {
    pub(crate) reason: String,
    pub(crate) remedy: Option<&'static str>,
}

pub(crate) struct Question {
    asked: Instant,
    answer: Mutex<Option<Result<Duration, NotReady>>>,
    answered: Condvar,
}

impl Probe {
    pub(crate) fn new(token: Token) -> Self {
        Self {
            token,
            last: Mutex::default(),
        }
    }

    pub(crate) fn socket(&self) -> String {
        self.token.client().socket().display().to_string()
    }

    /// Asks the HSM to use its seal key. Does not block.
    pub(crate) fn ask(&self, chain: ManifestChain) -> Arc<Question> {
        let mut last = lock(&self.last);
        if let Some(open) = last.as_ref().filter(|last| lock(&last.answer).is_none()) {
            return Arc::clone(open);
        }
        let question = Arc::new(Question {
            asked: Instant::now(),
            answer: Mutex::default(),
            answered: Condvar::new(),
        });
        let (token, open) = (self.token.clone(), Arc::clone(&question));
        std::thread::spawn(move || {
            let checked = token.check_key(&chain).map_err(|error| NotReady {
                reason: error.to_string(),
                remedy: error.remedy(),
            });
            *lock(&open.answer) = Some(checked.map(|_| open.asked.elapsed()));
            open.answered.notify_all();
        });
        Arc::clone(last.insert(question))
    }
}

impl Question {
    /// How long the HSM took, or why it is not ready.
    pub(crate) fn wait(&self) -> Result<Duration, NotReady> {
        let left = PATIENCE.saturating_sub(self.asked.elapsed());
        let waited = self
            .answered
            .wait_timeout_while(lock(&self.answer), left, |answer| answer.is_none());
        let answer = waited.unwrap_or_else(PoisonError::into_inner).0.clone();
        answer.unwrap_or_else(|| {
            Err(NotReady {
                reason: format!("the HSM did not answer within {} s", PATIENCE.as_secs()),
                remedy: None,
            })
        })
    }
}
