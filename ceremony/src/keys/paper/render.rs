//! Renders a page as text and as self-contained HTML.

use std::fmt::Write as _;

use base::html::escape_lines;
use qrcode::render::{svg, unicode};
use qrcode::{EcLevel, QrCode};
use quorum::ShareHeader;

use super::{PaperShare, PaperShareError};

const INTO_A_STRING: &str = "writing into a string does not fail";

/// At most two thirds of the words in each line may be on the word list, or `PaperShare::read` takes the line for data.
const INSTRUCTIONS: &str =
    "This page is one share of a secret of this D-TA. It is encrypted: to read it,
you need the items on the `form` line. Store it like a key: dry, dark and
locked away, never with the holder's key file or passphrase. Do not
photograph it. Two copies of one share are still one share.

To unlock:    dta unlock --paper - --holder-key NAME.holder
and type the words of each line. dta points out a mistyped word at once, and
you retype only that line. Or scan the QR code into a file and pass its name
instead of the dash. For a share of the admin set or recovery quorum, pass
--paper to that ceremony's command in the same way.";

/// The page as plain text of 80 columns, with the QR code in block characters.
pub fn render_text(header: &ShareHeader, page: &PaperShare) -> Result<String, PaperShareError> {
    let qr = qr(page)?.render::<unicode::Dense1x2>().build();
    Ok(format!(
        "SHARE ON PAPER\n\n{}\n{INSTRUCTIONS}\n\nThe words, from left to right:\n\n{}\n{qr}\n",
        header_lines(header, page),
        numbered_lines(page)
    ))
}

/// The page as HTML that prints on one sheet, with the QR code drawn.
pub fn render_html(header: &ShareHeader, page: &PaperShare) -> Result<String, PaperShareError> {
    let drawn = qr(page)?
        .render::<svg::Color<'_>>()
        .min_dimensions(240, 240)
        .build();
    let qr = drawn
        .split_once("<svg")
        .map_or(drawn.as_str(), |(_, rest)| rest);

    Ok(format!(
        "<!doctype html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n<title>Share on paper</title>\n<style>\n\
         body {{ font: 11pt/1.4 serif; max-width: 48em; margin: 1.5em auto; }}\n\
         pre {{ font: 10pt/1.5 monospace; }}\n\
         @page {{ margin: 15mm; }}\n</style>\n</head>\n<body>\n<h1>Share on paper</h1>\n<pre>{}</pre>\n<pre>{}</pre>\n\
         <pre>{}</pre>\n<svg{qr}\n</body>\n</html>\n",
        escape_lines(&header_lines(header, page)),
        escape_lines(INSTRUCTIONS),
        escape_lines(&numbered_lines(page)),
    ))
}

fn header_lines(header: &ShareHeader, page: &PaperShare) -> String {
    format!(
        "authority  {}\nset        {}, epoch {}\nshare      {} of {}, {} open\nholder     {}\ncopy       {}\nform       {}\n\
         checksum   {}\n",
        header.genesis,
        header.set_id,
        header.epoch,
        header.index,
        header.threshold.n(),
        header.threshold.m(),
        header.holder,
        page.copy(),
        page.form().describe(),
        page.checksum()
    )
}

fn numbered_lines(page: &PaperShare) -> String {
    let mut text = String::new();
    for (at, line) in page.lines().iter().enumerate() {
        writeln!(text, "{:>3}  {line}", at + 1).expect(INTO_A_STRING);
    }
    text
}

fn qr(page: &PaperShare) -> Result<QrCode, PaperShareError> {
    QrCode::with_error_correction_level(page.qr_text(), EcLevel::M)
        .map_err(|_| PaperShareError::CannotCreate("too much data for a QR code"))
}
