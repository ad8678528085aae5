//! Moves a file or a tree, also to another file system. At every moment each file is whole in at least one place.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::process::Command;

use base::Result;
use base::error::failed;
use base::files::low_level::{self, NewFileOwner};
use zeroize::Zeroizing;

use super::exists;

const CHUNK_LEN: usize = 64 << 10;

/// Moves `source`, or finishes its interrupted move. A copying process holds `lock`, since it may outlive this one.
pub(super) fn move_tree(source: &Path, destination: &Path, lock: &File) -> Result {
    try_move(source, destination, lock).map_err(|error| {
        failed(format!(
            "cannot move {} to {}: {error}",
            source.display(),
            destination.display()
        ))
        .remedy_is("fix the cause, and run the same command again")
    })
}

fn try_move(source: &Path, first_choice: &Path, lock: &File) -> io::Result<()> {
    if !exists(source) {
        return Ok(());
    }
    low_level::create_directories(
        low_level::parent_directory(first_choice),
        NewFileOwner::Writer,
    )?;

    // If the source has changed since an interrupted run copied it, both versions are kept.
    let mut destination = first_choice.to_owned();
    let mut version = 1;
    while exists(&destination) {
        if is_contained(source, &destination)? {
            return discard(source);
        }
        version += 1;
        destination = first_choice.with_added_extension(version.to_string());
    }

    match fs::rename(source, &destination) {
        Ok(()) => {
            low_level::sync_parent(&destination)?;
            return low_level::sync_parent(source);
        }
        Err(error) if error.kind() == io::ErrorKind::CrossesDevices => {}
        Err(error) => return Err(error),
    }

    copy(source, &destination, lock)?;
    if !is_contained(source, &destination)? {
        return Err(io::Error::other("it has changed while it was copied"));
    }
    discard(source)
}

/// Makes a durable copy with the same owners, modes and links. It has its name only once it is whole.
fn copy(source: &Path, destination: &Path, lock: &File) -> io::Result<()> {
    let draft = destination.with_added_extension("partial-copy");
    discard(&draft)?;

    let copied = Command::new("cp")
        .args(["-aT", "--"])
        .args([source, &draft])
        .stdin(lock.try_clone()?)
        .output()?;
    if !copied.status.success() {
        // The draft may have filled the disk.
        discard(&draft)?;
        let said = String::from_utf8_lossy(&copied.stderr);
        let first_line = said.lines().next().unwrap_or("cp was stopped");
        return Err(io::Error::other(first_line.to_owned()));
    }

    low_level::sync_tree(low_level::parent_directory(&draft))?;
    fs::rename(&draft, destination)?;
    low_level::sync_parent(destination)
}

/// Whether `copy` has all that `source` has.
fn is_contained(source: &Path, copy: &Path) -> io::Result<bool> {
    let kind = source.symlink_metadata()?.file_type();
    if !copy
        .symlink_metadata()
        .is_ok_and(|it| it.file_type() == kind)
    {
        return Ok(false);
    }

    if kind.is_symlink() {
        return Ok(fs::read_link(source)? == fs::read_link(copy)?);
    }
    if kind.is_file() {
        return has_same_bytes(source, copy);
    }
    if kind.is_dir() {
        for entry in fs::read_dir(source)? {
            let entry = entry?;
            if !is_contained(&entry.path(), &copy.join(entry.file_name()))? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

fn has_same_bytes(one: &Path, other: &Path) -> io::Result<bool> {
    let mut one = low_level::open_regular(one)?;
    let mut other = low_level::open_regular(other)?;
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }

    let mut ours = Zeroizing::new(vec![0; CHUNK_LEN]);
    let mut theirs = ours.clone();
    loop {
        let length = one.read(&mut ours)?;
        if length == 0 {
            return Ok(true);
        }
        other.read_exact(&mut theirs[..length])?;
        if ours[..length] != theirs[..length] {
            return Ok(false);
        }
    }
}

/// Deletes a draft, or an original that has been copied. It follows no link.
fn discard(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path)?,
        _ => low_level::remove_if_exists(path)?,
    }
    low_level::sync_parent(path)
}
