//! RFC 6962 inclusion and consistency proofs, built from tiles and checked with the algorithms of RFC 9162.

use crate::tile_reader::{TileError, TileReader, split_point};
use crate::tree::node_hash;
use crate::{Hash, TreeHead};

/// The hashes that lead from the leaf of entry `index` to the root over `size` entries, from the leaf up.
pub fn inclusion_proof(
    tiles: &mut TileReader,
    index: u64,
    size: u64,
) -> Result<Vec<Hash>, TileError> {
    let mut proof = Vec::new();
    let mut from = 0;
    let mut to = size;
    while to - from > 1 {
        let middle = from + split_point(to - from);
        let sibling = if index < middle {
            let right = tiles.root(middle, to)?;
            to = middle;
            right
        } else {
            let left = tiles.root(from, middle)?;
            from = middle;
            left
        };
        proof.push(Hash::from(sibling));
    }

    proof.reverse();
    Ok(proof)
}

/// The hashes that prove that the tree of size `new` extends the tree of size `old`. Requires `old <= new`.
pub fn consistency_proof(
    tiles: &mut TileReader,
    old: u64,
    new: u64,
) -> Result<Vec<Hash>, TileError> {
    let mut proof = Vec::new();
    if old == 0 || old == new {
        return Ok(proof);
    }

    let mut from = 0;
    let mut to = new;
    // The verifier already knows the old root, as long as nothing was cut off on the left.
    while old != to {
        let middle = from + split_point(to - from);
        let sibling = if old <= middle {
            let right = tiles.root(middle, to)?;
            to = middle;
            right
        } else {
            let left = tiles.root(from, middle)?;
            from = middle;
            left
        };
        proof.push(Hash::from(sibling));
    }

    if from > 0 {
        proof.push(Hash::from(tiles.root(from, to)?));
    }
    proof.reverse();
    Ok(proof)
}

/// The root that an inclusion proof leads to (RFC 9162 section 2.1.3.2), or `None` if the proof is malformed.
pub fn root_of_inclusion(leaf: [u8; 32], index: u64, size: u64, proof: &[Hash]) -> Option<Hash> {
    if index >= size {
        return None;
    }

    let mut at = index;
    let mut last = size - 1;
    let mut root = leaf;
    for Hash { 0: sibling } in proof {
        if last == 0 {
            return None;
        }
        if at & 1 == 1 || at == last {
            root = node_hash(sibling, &root);
            climb(&mut at, &mut last);
        } else {
            root = node_hash(&root, sibling);
        }
        (at, last) = (at >> 1, last >> 1);
    }

    (last == 0).then(|| root.into())
}

/// Whether a proof shows that the tree `new` begins with the tree `old` (RFC 9162 section 2.1.4.2). Every tree begins with the
/// empty one.
pub fn is_consistent(old: TreeHead, new: TreeHead, proof: &[Hash]) -> bool {
    if old.size == 0 || old.size == new.size {
        let empty = TreeHead::empty();
        return proof.is_empty() && (old == new || old == empty);
    }
    if old.size > new.size {
        return false;
    }

    let known = old.size.is_power_of_two().then_some(old.root);
    let mut hashes = known.iter().chain(proof);
    let Some(Hash { 0: first }) = hashes.next() else {
        return false;
    };

    let mut at = old.size - 1;
    let mut last = new.size - 1;
    let below = at.trailing_ones();
    (at, last) = (at >> below, last >> below);
    let mut old_root = *first;
    let mut new_root = *first;
    for Hash { 0: hash } in hashes {
        if last == 0 {
            return false;
        }
        if at & 1 == 1 || at == last {
            old_root = node_hash(hash, &old_root);
            new_root = node_hash(hash, &new_root);
            climb(&mut at, &mut last);
        } else {
            new_root = node_hash(&new_root, hash);
        }
        (at, last) = (at >> 1, last >> 1);
    }

    last == 0 && old.root == old_root.into() && new.root == new_root.into()
}

/// Moves up until the node is a right child or the leftmost node.
fn climb(at: &mut u64, last: &mut u64) {
    while *at & 1 == 0 && *at != 0 {
        (*at, *last) = (*at >> 1, *last >> 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Hex;

    // The four leaves of a tree, and a hash from elsewhere.
    const A: Hash = Hex([1; 32]);
    const B: Hash = Hex([2; 32]);
    const C: Hash = Hex([3; 32]);
    const D: Hash = Hex([4; 32]);
    const X: Hash = Hex([9; 32]);

    fn node(left: Hash, right: Hash) -> Hash {
        node_hash(&left.0, &right.0).into()
    }

    fn head(size: u64, root: Hash) -> TreeHead {
        TreeHead { size, root }
    }

    #[test]
    fn an_inclusion_proof_must_fit_its_index_and_size() {
        assert_eq!(root_of_inclusion(A.0, 0, 2, &[B]), Some(node(A, B)));

        assert_eq!(root_of_inclusion(A.0, 2, 2, &[B]), None, "past the end");
        assert_eq!(root_of_inclusion(A.0, 0, 2, &[B, X]), None, "too long");
        assert_eq!(root_of_inclusion(A.0, 0, 4, &[B]), None, "too short");
    }

    #[test]
    fn a_consistency_proof_must_fit_both_sizes_and_both_roots() {
        let ab = node(A, B);
        let three = head(3, node(ab, C));
        let four = head(4, node(ab, node(C, D)));
        assert!(is_consistent(three, four, &[C, D, ab]));
        assert!(is_consistent(four, four, &[]));
        assert!(is_consistent(TreeHead::empty(), four, &[]));

        // Where the length or a size is wrong, the hashes still lead to both roots.
        let taller = |tree: TreeHead| head(tree.size, node(X, tree.root));
        for (case, old, new, proof) in [
            ("another old root", head(3, X), four, vec![C, D, ab]),
            ("another new root", three, head(4, X), vec![C, D, ab]),
            ("no hashes", three, four, vec![]),
            ("too long", taller(three), taller(four), vec![C, D, ab, X]),
            ("too short", head(1, A), head(4, ab), vec![B]),
            ("backwards", head(2, ab), head(1, ab), vec![]),
            ("two roots of one size", head(4, X), four, vec![]),
            ("an empty tree with another root", head(0, X), four, vec![]),
            ("a hash where none is needed", four, four, vec![X]),
        ] {
            assert!(!is_consistent(old, new, &proof), "{case}");
        }
    }
}
