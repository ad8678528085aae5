//! Compresses the PIN page's files. Brotli's best quality takes too long for a portal's start or its first request.
//!
//! The output is `compressed.rs`: a slice with each file's path at the portal, and its compressed bytes.

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use brotli::enc::BrotliEncoderParams;

/// Each folder of the page, and where the portal serves its files.
const FOLDERS: [(&str, &str); 3] = [
    ("../page/web", "/"),
    ("../page/dist", "/"),
    ("../page/words", "/words/"),
];

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let best = BrotliEncoderParams {
        quality: 11,
        ..BrotliEncoderParams::default()
    };

    let mut rows = Vec::new();
    for (folder, served_at) in FOLDERS {
        println!("cargo::rerun-if-changed={folder}");
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let name = entry.file_name().display().to_string();
            // An editor's own file.
            if name.starts_with('.') {
                continue;
            }

            let content = fs::read(entry.path())?;
            let mut compressed = Vec::new();
            brotli::BrotliCompress(&mut content.as_slice(), &mut compressed, &best)?;
            fs::write(out.join(format!("{name}.br")), compressed)?;
            rows.push(format!(
                "(\"{served_at}{name}\", include_bytes!(\"{name}.br\")),\n"
            ));
        }
    }

    // The order of a folder's entries must not reach the program.
    rows.sort();
    fs::write(out.join("compressed.rs"), format!("&[\n{}]", rows.concat()))?;
    Ok(())
}
