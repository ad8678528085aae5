//! Command lines, written as people type them.

/// The arguments of a command: a line, or a list that a test has computed.
///
/// A line is split by a shell's rules for quotes, and nothing in it is expanded. Insert a path or another value with
/// `{value:?}`, whose quotes keep it one argument, and further flags with `{flags}`.
pub trait IntoArguments {
    fn into_arguments(self) -> Vec<String>;
}

impl IntoArguments for &str {
    fn into_arguments(self) -> Vec<String> {
        // `{value:?}` escapes unprintable characters in a way that a shell does not undo.
        let escapes = [r"\0", r"\n", r"\r", r"\t", r"\u", r"\x"];
        assert!(
            !escapes.iter().any(|escape| self.contains(escape)),
            "pass an unprintable character in a list of arguments: {self}"
        );

        shlex::split(self).unwrap_or_else(|| panic!("a quote is not closed: {self}"))
    }
}

impl IntoArguments for &String {
    fn into_arguments(self) -> Vec<String> {
        self.as_str().into_arguments()
    }
}

impl<S: AsRef<str>> IntoArguments for &[S] {
    fn into_arguments(self) -> Vec<String> {
        self.iter().map(|word| word.as_ref().to_owned()).collect()
    }
}

impl<S: AsRef<str>, const N: usize> IntoArguments for &[S; N] {
    fn into_arguments(self) -> Vec<String> {
        self.as_slice().into_arguments()
    }
}

impl<S: AsRef<str>> IntoArguments for &Vec<S> {
    fn into_arguments(self) -> Vec<String> {
        self.as_slice().into_arguments()
    }
}

/// Quotes each argument, so that a list can be inserted into a line.
pub fn to_line(arguments: impl IntoArguments) -> String {
    let arguments = arguments.into_arguments();
    shlex::try_join(arguments.iter().map(String::as_str)).expect("no argument holds a NUL")
}
