//! The names in `audit` that a customer reaches through `client`.

use audit::{
    BadEntry, Checkpoint, CheckpointFault, EntryFault, Fault, FrameFault, Hash, HeaderFault, Hex,
    HexError, NotCanonical, NoteError, Origin, ReadCheckpointError, ShardGap, TileError, Timestamp,
    TimestampError, TreeHead, VerifierKey, VerifierKeyError,
};

use super::any;

fn bad_entry(it: BadEntry) {
    let _ = (it.path, it.index, it.offset, it.fault);
}

fn checkpoint() {
    let _ = Checkpoint::open;
    let _ = Checkpoint::read;
    let _ = Checkpoint::remembered;
    let _ = Checkpoint::head_in;
    let _ = Checkpoint::with_signature;
    let _ = Checkpoint::head;
    let _ = Checkpoint::note;
}

fn checkpoint_fault() {
    let _ = CheckpointFault::Empty;
    let _ = CheckpointFault::OtherOrigin {
        found: any(),
        expected: any(),
    };
    let _ = CheckpointFault::Note;
    let _ = CheckpointFault::Body;
}

fn entry_fault() {
    let _ = EntryFault::NotCanonical;
    let _ = EntryFault::Version;
    let _ = EntryFault::Index;
    let _ = EntryFault::Time;
    let _ = EntryFault::Event;
}

fn fault() {
    let _ = Fault::Frame;
    let _ = Fault::Entry;
    let _ = Fault::Index { found: any() };
    let _ = Fault::Time {
        time: any(),
        last: any(),
    };
    let _ = Fault::NotContinued;
    let _ = Fault::ShardWithin;
    let _ = Fault::AfterStop;
}

fn frame_fault() {
    let _ = FrameFault::Incomplete;
    let _ = FrameFault::Magic;
    let _ = FrameFault::Length;
    let _ = FrameFault::Synced;
    let _ = FrameFault::Checksum;
}

fn header_fault() {
    let _ = HeaderFault::Magic;
    let _ = HeaderFault::Version;
    let _ = HeaderFault::Damaged;
}

fn hex(it: Hex<32>) {
    let _ = it.0;
    let _ = <Hex<32>>::as_bytes;
}

fn hex_error(it: HexError) {
    let _ = (it.expected, it.found);
}

fn not_canonical(it: NotCanonical) {
    let _ = (it.at, it.what);
}

fn note_error() {
    let _ = NoteError::Form;
    let _ = NoteError::Unsigned { name: any() };
    let _ = NoteError::WrongSignature;
}

fn origin() {
    let _ = Origin::of_authority;
    let _ = Origin::as_str;
}

fn read_checkpoint_error() {
    let _ = ReadCheckpointError::Io;
    let _ = ReadCheckpointError::Fault;
}

fn shard_gap(it: ShardGap) {
    let _ = (it.first, it.expected);
}

fn tile_error() {
    let _ = TileError::Missing { path: any() };
    let _ = TileError::Io {
        path: any(),
        source: any(),
    };
    let _ = TileError::Damaged { path: any() };
    let _ = TileError::Entry {
        index: any(),
        path: any(),
    };
    let _ = TileError::Wrong {
        path: any(),
        other: any(),
    };
    let _ = TileError::Stray {
        path: any(),
        size: any(),
    };
    let _ = TileError::Differ {
        directory: any(),
        size: any(),
    };
    let _ = TileError::path;
}

fn timestamp() {
    let _ = Timestamp::from_unix_millis;
    let _ = Timestamp::unix_millis;
    let _ = Timestamp::unix_seconds;
}

fn tree_head(it: TreeHead) {
    let _ = (it.size, it.root);
    let _ = TreeHead::extends;
}

fn verifier_key() {
    let _ = VerifierKey::ed25519;
    let _ = VerifierKey::p256;
    let _ = any::<VerifierKey>().or(any::<Vec<VerifierKey>>());
    let _ = VerifierKey::covers;
    let _ = VerifierKey::public_keys;
    let _ = VerifierKey::origin;
    let _ = VerifierKey::to_file;
    let _ = VerifierKey::from_file;
    let _ = VerifierKey::key_id;
    let _ = VerifierKey::open;
}

fn verifier_key_error() {
    let _ = VerifierKeyError::Form;
    let _ = VerifierKeyError::Unnamed;
    let _ = VerifierKeyError::Name;
    let _ = VerifierKeyError::KeyType;
    let _ = VerifierKeyError::KeyBytes;
    let _ = VerifierKeyError::OtherOrigin;
    let _ = VerifierKeyError::KeyId;
}

fn other_items() {
    let _: Hash;
    let _: TimestampError;
}

/// The other public paths of the items above.
#[allow(unused_imports)]
mod other_paths {
    use audit::checkpoint::{Checkpoint, CheckpointFault, ReadCheckpointError};
    use audit::entry::EntryFault;
    use audit::note::NoteError;
    use audit::reader::{BadEntry, Fault, ShardGap};
    use audit::tile_reader::TileError;
    use audit::tree::TreeHead;
}
