//! `dta manual`: manual pages and shell completions, generated from the command definitions.

use std::path::PathBuf;

use base::Result;
use base::error::failed;
use clap_complete::Shell;

/// Write manual pages and shell completions, for a package.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta manual --out /usr/share")]
pub(crate) struct ManualArgs {
    /// The directory in which to create `man` and the shells' completion directories.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

pub(crate) fn manual(args: &ManualArgs, mut command: clap::Command) -> Result {
    let directory = |name: &str| {
        let path = args.out.join(name);
        std::fs::create_dir_all(&path)
            .map(|()| path)
            .map_err(failed)
    };

    clap_mangen::generate_to(command.clone(), directory("man/man1")?).map_err(failed)?;
    for (shell, place) in [
        (Shell::Bash, "bash-completion/completions"),
        (Shell::Zsh, "zsh/vendor-completions"),
        (Shell::Fish, "fish/vendor_completions.d"),
    ] {
        clap_complete::generate_to(shell, &mut command, "dta", directory(place)?)
            .map_err(failed)?;
    }
    Ok(())
}
