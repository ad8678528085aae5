//! `dta audit`: the auditor's commands. They work offline, from the log files and the public key.
//!
//! They do not lock or change the log, and do not need the authority. The exceptions: `unblock` clears the latch,
//! `export-key` and `vkey` ask the authority for a key, and `follow` calls its proxy.

mod archive;
mod ended_log;
mod entry_counts;
mod export;
mod export_key;
mod filter;
mod find;
mod follow;
mod input_files;
mod json_path;
mod log_location;
mod log_reading;
mod prove;
mod report;
mod restore_tiles;
mod seen_checkpoints;
mod seen_dir;
mod show;
mod unblock;
mod verify;
mod vkey;
mod witness;

use base::Result;

pub use self::seen_dir::ForkProofFile;

/// Commands on the audit log.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AuditCommand {
    /// Check every entry, the tree and the signature, and report the first bad entry.
    ///
    /// Example: dta audit verify --log east-audit --vkey authority.vkey
    Verify(verify::AuditVerifyArgs),
    /// Write a proof that an entry is in the log, or that the log has only grown.
    ///
    /// Example: dta audit prove --log east-audit --vkey authority.vkey --entry 1234 --out 1234.tlog-proof
    Prove(prove::ProveArgs),
    /// Check a proof. This needs the verifier key, but not the log.
    ///
    /// Example: dta audit check-proof --proof 1234.tlog-proof --vkey authority.vkey
    CheckProof(prove::CheckProofArgs),
    /// Copy closed shards to an archive and verify each one. With --remove, delete old shards from the log.
    ///
    /// If --log names a backup folder, this unpacks its logs into --out instead, for an auditor.
    ///
    /// Example: dta audit archive --instance east --out /srv/audit-archive --remove
    Archive(archive::ArchiveArgs),
    /// Rebuild a lost `tile` directory from all the log's shards, including archived ones. Stop the authority first.
    ///
    /// Example: dta audit restore-tiles --instance east --shard /srv/audit-archive
    RestoreTiles(restore_tiles::RestoreTilesArgs),
    /// Unblock the log after a failed write. Fix the disk and verify the log first.
    ///
    /// Example: dta audit unblock --instance east
    Unblock(unblock::UnblockArgs),
    /// Print entries. With --follow, keep printing new ones.
    ///
    /// With a verifier key, only signed entries are shown, after all of them are verified. Without one, nothing is verified.
    /// --json prints each entry on a line, exactly as it is stored. --with-origin adds the member `origin`.
    ///
    /// Example: dta audit show --instance east --event refused --since 2026-11-01 --until 2026-11-07
    Show(show::AuditShowArgs),
    /// Verify all signed entries, and write some or all of them to a new file.
    ///
    /// Example: dta audit export --log east-audit --vkey authority.vkey --format csv --since 2026-11-01 --until 2026-11-30 --out november.csv
    Export(export::ExportArgs),
    /// Export the log key from an unlocked authority. `find` needs it to recognise identities.
    ///
    /// Example: dta audit export-key --out east.logkey
    ExportKey(export_key::ExportKeyArgs),
    /// Search the whole log for shares issued for an identity. Needs the log key.
    ///
    /// Example: dta audit find --log east-audit --vkey authority.vkey --key east.logkey --identity-file identity
    Find(find::FindArgs),
    /// Write an HTML report on a period, with the verification result at the top.
    ///
    /// Example: dta audit report --log east-audit --vkey authority.vkey --from 2026-11-01 --to 2026-11-30 --out november.html
    Report(report::AuditReportArgs),
    /// Print the verifier key of a running authority. Auditors should take it from the ceremony documents instead.
    ///
    /// Example: dta audit vkey > authority.vkey
    Vkey(vkey::VkeyArgs),
    /// Follow a log over the network, check that it only grows, and have witnesses cosign it. Run it from a timer.
    ///
    /// Example: dta audit follow --url https://east.example --vkey authority.vkey --dir followed
    #[allow(rustdoc::bare_urls)]
    Follow(follow::FollowArgs),
    /// Create a witness key, and cosign checkpoints as a witness.
    #[command(subcommand)]
    Witness(witness::WitnessCommand),
}

pub(crate) fn run(command: AuditCommand) -> Result {
    match command {
        AuditCommand::Verify(args) => verify::verify(args),
        AuditCommand::Prove(args) => prove::prove(args),
        AuditCommand::CheckProof(args) => prove::check_proof(args),
        AuditCommand::Archive(args) => archive::archive(args),
        AuditCommand::RestoreTiles(args) => restore_tiles::restore_tiles(args),
        AuditCommand::Unblock(args) => unblock::unblock(args),
        AuditCommand::Show(args) => show::show(args),
        AuditCommand::Export(args) => export::export(args),
        AuditCommand::ExportKey(args) => export_key::export_key(args),
        AuditCommand::Find(args) => find::find(args),
        AuditCommand::Report(args) => report::report(args),
        AuditCommand::Vkey(args) => vkey::vkey(&args),
        AuditCommand::Follow(args) => follow::follow(&args),
        AuditCommand::Witness(command) => witness::run(command),
    }
}
