//! The embedded files of the PIN page, and the policy they are served with.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use base::html::escape;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use login::ids::PageEpoch;
use login::translations::LANGUAGES;

pub const PAGE_CSP: &str = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; connect-src 'self'; style-src 'self'; \
    img-src 'self'; manifest-src 'self'; worker-src 'none'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";
pub(super) const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
/// A service worker that removes itself.
pub(super) const SELF_REMOVING_WORKER: &str = include_str!("../../../page/web/cure.js");
const PAGE_WASM: &[u8] = include_bytes!("../../../page/dist/page.wasm");
/// Each file in Brotli, by its path, from `build.rs`.
const COMPRESSED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/compressed.rs"));

pub struct PageAsset {
    pub(super) media_type: &'static str,
    pub content: Bytes,
    pub(super) compressed: &'static [u8],
    /// Set if a browser may cache the file. It is weak, because it stands for both encodings.
    pub(super) etag: Option<String>,
}

/// What the page loads, by path. Each is also served under every epoch.
pub static PAGE_ASSETS: LazyLock<BTreeMap<String, PageAsset>> = LazyLock::new(|| {
    let mut files = BTreeMap::new();
    let mut add = |path: &str, media_type, content: Bytes| {
        let compressed = COMPRESSED.iter().find(|(own, _)| *own == path);
        let (_, compressed) = *compressed.expect("build.rs compresses each file of the page");

        // The page checks the hashes of these itself, and fetches them again if they differ. A forged script under the
        // real ETag would stay cached for ever.
        let may_be_cached = path == "/page.wasm" || path.starts_with("/words/");
        let etag = may_be_cached.then(|| format!("W/\"{}\"", base::sha256(&content)));
        files.insert(
            path.to_owned(),
            PageAsset {
                media_type,
                content,
                compressed,
                etag,
            },
        );
    };

    macro_rules! web {
        ($name:literal, $media_type:expr) => {
            add(
                concat!("/", $name),
                $media_type,
                include_str!(concat!("../../../page/web/", $name)).into(),
            )
        };
    }

    web!("page.js", JAVASCRIPT);
    web!("view.js", JAVASCRIPT);
    web!("device.js", JAVASCRIPT);
    web!("guessable.js", JAVASCRIPT);
    web!("wrapping.js", JAVASCRIPT);
    web!("phone.js", JAVASCRIPT);
    web!("sessions.js", JAVASCRIPT);
    web!("device-list.js", JAVASCRIPT);
    // Applications take a copy. The page does not load it.
    web!("form.js", JAVASCRIPT);
    web!("page.css", "text/css; charset=utf-8");
    web!("icon.svg", "image/svg+xml");
    web!("manifest.json", "application/manifest+json");
    add("/page.wasm", "application/wasm", PAGE_WASM.into());

    for (language, words) in LANGUAGES {
        add(
            &format!("/words/{language}.json"),
            "application/json",
            words.into(),
        );
    }
    files
});

static TEMPLATE: LazyLock<String> = LazyLock::new(|| {
    let without_script = LANGUAGES.map(|(language, words)| {
        let words: serde_json::Value = words.parse().expect("a test reads the words");
        format!(
            "<p lang=\"{language}\">{}</p>",
            words["noscript"].as_str().unwrap_or_default()
        )
    });

    let with_integrity = |page: String, (path, file): (&String, &PageAsset)| {
        let hash = BASE64_STANDARD.encode(base::sha256(&file.content).0);
        page.replace(&format!("{{{path}}}"), &format!("sha256-{hash}"))
    };

    let word_files = LANGUAGES.map(|(language, _)| format!("{{/words/{language}.json}}"));
    let page =
        include_str!("../../../page/web/index.html").replace("{words}", &word_files.join(" "));
    PAGE_ASSETS
        .iter()
        .fold(page, with_integrity)
        .replace(
            "{languages}",
            &LANGUAGES.map(|(language, _)| language).join(" "),
        )
        .replace("{noscript}", &without_script.concat())
});

/// The page, which loads its files under `epoch`. Given a refusal code, it shows only that refusal.
pub fn render_page(epoch: PageEpoch, refusal: &str) -> String {
    fill_template(epoch, refusal, "")
}

/// The page as it is sent in place of a redirect to `address`. Its script makes that the address of the tab.
pub(super) fn render_page_for(address: &str) -> String {
    fill_template(PageEpoch(login::random()), "", address)
}

fn fill_template(epoch: PageEpoch, refusal: &str, address: &str) -> String {
    TEMPLATE
        .replace("{epoch}", &epoch.path())
        .replace("{error}", refusal)
        .replace("{address}", &escape(address))
}

/// The epoch under which a served page loads its files.
pub fn epoch_of(page: &str) -> Option<PageEpoch> {
    Some(PageEpoch::split(&page[page.find("/e/")?..])?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_every_script_that_it_imports_with_its_hash() {
        let is_named = |path: &str| {
            let hash = BASE64_STANDARD.encode(base::sha256(&PAGE_ASSETS[path].content).0);
            TEMPLATE.contains(&format!(
                "src=\"{{epoch}}{}\" integrity=\"sha256-{hash}\"",
                &path[1..]
            ))
        };
        let mut imports = vec!["/page.js".to_owned()];
        for file in PAGE_ASSETS
            .values()
            .filter(|file| file.media_type == JAVASCRIPT)
        {
            let script = String::from_utf8_lossy(&file.content);
            let paths = script
                .split("'./")
                .skip(1)
                .filter_map(|rest| rest.split_once('\''));
            imports.extend(paths.map(|(name, _)| format!("/{name}")));
        }

        assert!(imports.iter().any(|path| path == "/sessions.js"));
        for path in imports {
            assert!(is_named(&path), "index.html lacks {path}");
        }
    }
}
