//! The RFC 6962 Merkle tree over the entries, kept as a compact range: O(log n) memory.

use aws_lc_rs::digest::{Context, Digest, SHA256, digest};

use crate::Hash;

/// A tree's size and root: what a checkpoint signs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeHead {
    /// How many entries the tree holds.
    pub size: u64,
    /// The RFC 6962 Merkle tree hash over them, 32 bytes.
    pub root: Hash,
}

impl TreeHead {
    /// Whether `proof` shows that this tree begins with the tree `old`.
    pub fn extends(self, old: Self, proof: &[Hash]) -> bool {
        crate::merkle::is_consistent(old, self, proof)
    }

    /// The head of the empty tree. Its root is the SHA-256 of the empty string.
    pub(crate) fn empty() -> Self {
        MerkleTree::default().head()
    }
}

/// The roots of the perfect subtrees that cover the entries so far, largest first. There is one for each set bit of the
/// size.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MerkleTree {
    size: u64,
    peaks: Vec<[u8; 32]>,
}

impl MerkleTree {
    /// Rebuilds the tree of `size` entries from the roots of its perfect subtrees, largest first. Returns `None` unless
    /// there is one root for each set bit of `size`.
    pub(crate) fn resume(size: u64, peaks: Vec<[u8; 32]>) -> Option<Self> {
        (peaks.len() == size.count_ones() as usize).then_some(Self { size, peaks })
    }

    /// How many leaves were pushed.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// The roots of the perfect subtrees, largest first.
    pub(crate) fn peaks(&self) -> &[[u8; 32]] {
        &self.peaks
    }

    /// Adds the next entry.
    pub fn push(&mut self, entry: &[u8]) -> Vec<[u8; 32]> {
        self.push_leaf(leaf_hash(entry))
    }

    /// Adds the next entry by its leaf hash. Returns the roots of the subtrees of 256, 256^2, ... entries that it
    /// completes. These are the hashes in the higher tile levels.
    pub fn push_leaf(&mut self, leaf: [u8; 32]) -> Vec<[u8; 32]> {
        let mut hash = leaf;
        let mut whole = Vec::new();
        for height in 1..=self.size.trailing_ones() {
            let left = self
                .peaks
                .pop()
                .expect("one peak for each one bit of the size");
            hash = node_hash(&left, &hash);
            if height.is_multiple_of(8) {
                whole.push(hash);
            }
        }

        self.peaks.push(hash);
        self.size += 1;
        whole
    }

    /// The tree's head. The empty tree's root is the SHA-256 of the empty string.
    pub fn head(&self) -> TreeHead {
        let root = self
            .peaks
            .iter()
            .rev()
            .copied()
            .reduce(|right, left| node_hash(&left, &right))
            .unwrap_or_else(|| sha256(&[]));
        TreeHead {
            size: self.size,
            root: Hash::from(root),
        }
    }
}

/// RFC 6962 section 2.1: `SHA-256(0x00 || entry)`.
pub fn leaf_hash(entry: &[u8]) -> [u8; 32] {
    let mut hash = Context::new(&SHA256);
    hash.update(&[0]);
    hash.update(entry);
    bytes_of(hash.finish())
}

/// The leaf hash of an entry preceded by one spare byte, which it overwrites. Contiguous input hashes faster.
pub(crate) fn leaf_hash_in_place(spare_byte_and_entry: &mut [u8]) -> [u8; 32] {
    spare_byte_and_entry[0] = 0;
    sha256(spare_byte_and_entry)
}

/// RFC 6962 section 2.1: `SHA-256(0x01 || left || right)`.
pub(crate) fn node_hash(left: &[u8; 32], right: &[u8; 32]) -> [u8; 32] {
    let mut node = [1; 65];
    node[1..33].copy_from_slice(left);
    node[33..].copy_from_slice(right);
    sha256(&node)
}

/// Uses the library that is fastest on processors without SHA instructions, because most of a log's work is hashing.
fn sha256(text: &[u8]) -> [u8; 32] {
    bytes_of(digest(&SHA256, text))
}

fn bytes_of(digest: Digest) -> [u8; 32] {
    let bytes = digest.as_ref().try_into();
    bytes.expect("SHA-256 has 32 bytes")
}

/// The root of a perfect subtree over these nodes. Their number must be a power of two.
pub(crate) fn subtree_hash(nodes: &[[u8; 32]]) -> [u8; 32] {
    match nodes {
        [node] => *node,
        _ => {
            let (left, right) = nodes.split_at(nodes.len() / 2);
            node_hash(&subtree_hash(left), &subtree_hash(right))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The recursive definition of RFC 6962 section 2.1.
    fn definition(entries: &[Vec<u8>]) -> [u8; 32] {
        match entries {
            [] => sha256(&[]),
            [entry] => leaf_hash(entry),
            _ => {
                let split = entries.len().next_power_of_two() / 2;
                node_hash(
                    &definition(&entries[..split]),
                    &definition(&entries[split..]),
                )
            }
        }
    }

    #[test]
    fn the_compact_range_agrees_with_the_recursive_definition() {
        let entries: Vec<Vec<u8>> = (0..130_u8).map(|i| vec![i; usize::from(i)]).collect();
        let mut tree = MerkleTree::default();
        for size in 0..=entries.len() {
            let head = tree.head();
            assert_eq!(head.size, size as u64);
            assert_eq!(
                *head.root.as_bytes(),
                definition(&entries[..size]),
                "size {size}"
            );
            if let Some(entry) = entries.get(size) {
                tree.push(entry);
            }
        }
    }

    #[test]
    fn the_roots_are_those_of_the_certificate_transparency_test_data() {
        // The eight leaves and roots of certificate-transparency's merkletree tests.
        let leaves = [
            "",
            "00",
            "10",
            "2021",
            "3031",
            "40414243",
            "5051525354555657",
            "606162636465666768696a6b6c6d6e6f",
        ];
        let mut tree = MerkleTree::default();
        assert_eq!(
            tree.head().root.to_string(),
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
        );
        let roots = [
            "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
            "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
            "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
            "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
            "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
            "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
            "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
            "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
        ];
        for (leaf, root) in leaves.iter().zip(roots) {
            tree.push(&hex::decode(leaf).unwrap_or_default());
            assert_eq!(tree.head().root.to_string(), root);
        }
    }
}
