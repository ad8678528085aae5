//! Spoils a valid input in one point at a time.

use std::fmt::Display;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::assert_refused;

/// An input, and a check that has accepted it.
pub struct ValidInput<'a, T> {
    input: T,
    check: Box<InputCheck<'a, T>>,
}

type InputCheck<'a, T> = dyn Fn(&T) -> Result<(), String> + 'a;

impl<'a, T: Clone + 'a> ValidInput<'a, T> {
    #[track_caller]
    pub fn new<U: 'a, E: Display + 'a>(input: T, check: impl Fn(&T) -> Result<U, E> + 'a) -> Self {
        let check = move |input: &T| check(input).map(drop).map_err(|error| error.to_string());
        assert_eq!(check(&input), Ok(()));
        Self {
            input,
            check: Box::new(check),
        }
    }

    /// Asserts that the check refuses a changed copy of the input, and gives this reason.
    #[track_caller]
    pub fn but(&self, reason: &str, change: impl FnOnce(&mut T)) {
        let mut input = self.input.clone();
        change(&mut input);
        assert_refused((self.check)(&input), reason);
    }
}

/// Replaces a private field, which a JSON pointer names.
pub fn set_field<T: Serialize + DeserializeOwned>(
    document: &mut T,
    pointer: &str,
    value: impl Serialize,
) {
    let mut json = serde_json::to_value(&*document).unwrap();
    *json.pointer_mut(pointer).unwrap() = serde_json::to_value(value).unwrap();
    *document = serde_json::from_str(&json.to_string()).unwrap();
}
