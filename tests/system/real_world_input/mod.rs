//! Real-world input: files that went through Windows, email, a word processor or a spreadsheet, and other people's
//! networks.

mod customers;
mod holders;
mod http;
mod operators;
mod unprepared_unlock;

use std::path::Path;

use crate::common::process::CommandOutput;
use crate::common::write_private;

type FileVariants = Vec<(&'static str, Vec<u8>)>;

/// The changes that any text may suffer when it is saved again.
fn saved_anew(text: &str) -> FileVariants {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{windows}");
    let wide =
        |text: &str, order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect();
    vec![
        ("CRLF", windows.clone().into()),
        ("CR", text.replace('\n', "\r").into()),
        ("byte-order mark", marked.clone().into()),
        ("UTF-16 LE", wide(&marked, u16::to_le_bytes)),
        ("UTF-16 BE", wide(&marked, u16::to_be_bytes)),
        ("blanks at line ends", text.replace('\n', " \t\n").into()),
        ("empty lines around", format!("\n{text}\n\n").into()),
        ("no last line end", text.trim_end().into()),
        ("end-of-file mark", format!("{windows}\u{1a}").into()),
        ("no-break spaces", text.replace(' ', "\u{a0}").into()),
        (
            "dashes and quotes",
            text.replace("-----", "––-").replace('"', "”").into(),
        ),
        ("quoted", quoted(text).into()),
    ]
}

/// The changes that mail may also make to an armoured block.
fn mailed(text: &str) -> FileVariants {
    let wrap = |line: &str| {
        line.as_bytes()
            .chunks(50)
            .flat_map(|piece| [piece, b"\n"].concat())
            .collect::<Vec<_>>()
    };
    let mut saved = saved_anew(text);
    saved.extend([
        ("wrapped", text.lines().flat_map(wrap).collect()),
        ("on one line", text.replace('\n', " ").into()),
        (
            "double spaced and indented",
            text.replace('\n', "\n\n    ").into(),
        ),
        (
            "in a thread",
            format!(
                "Here it is.\n\nBob wrote:\n{}\n-- \nAlice\n",
                quoted(&quoted(text))
            )
            .into(),
        ),
    ]);
    saved
}

fn quoted(text: &str) -> String {
    text.lines().map(|line| format!("> {line}\n")).collect()
}

/// Rewrites `file` in each way, and expects `run` to give the same result as for the clean file.
#[track_caller]
fn same_result(file: &Path, ways: fn(&str) -> FileVariants, run: impl Fn() -> CommandOutput) {
    let text = std::fs::read_to_string(file).unwrap();
    let clean = run().ok();
    assert!(!clean.is_empty());
    for (way, bytes) in ways(&text) {
        std::fs::write(file, bytes).unwrap();
        let output = run();
        assert_eq!(
            (output.code, &output.stdout),
            (0, &clean),
            "{}, {way}: {}",
            file.display(),
            output.stderr
        );
    }
    write_private(file, &text);
}
