//! Finds the `customer.toml` that a customer's command means.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::terminal_io::print_diagnostic;

/// `dta dev` sets this to the path of its `customer.toml`.
pub const CUSTOMER_CONFIG_VARIABLE: &str = "DTA_CUSTOMER_CONFIG";
const DEFAULT: &str = "customer.toml";

/// The file that `--config` names, or the one in the working directory, or the one that the variable names.
pub fn customer_config(flag: Option<&Path>) -> &Path {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    flag.unwrap_or_else(|| FOUND.get_or_init(find))
}

fn find() -> PathBuf {
    let local = PathBuf::from(DEFAULT);
    let named = std::env::var_os(CUSTOMER_CONFIG_VARIABLE).filter(|path| !path.is_empty());
    let Some(named) = named.map(PathBuf::from) else {
        return local;
    };
    if !local.exists() {
        return named;
    }

    // Scripts that run under `dta dev` with a file of their own rely on this order.
    if local.canonicalize().ok() != named.canonicalize().ok() {
        let text = format!(
            "using ./{DEFAULT}, and not the file in {CUSTOMER_CONFIG_VARIABLE}; choose one with --config"
        );
        print_diagnostic("warning: ", &text);
    }
    local
}
