//! Tells this node's quorum from a rival: another quorum with the same cluster id. `[P]`
//!
//! A controller that is formatted as a quorum of its own, in place of a voter that has lost its
//! disk, has that voter's id and address. Its epochs and offsets look like those of the cluster,
//! and a node that followed it would replace all of its metadata. Only its voters give it away.

use super::voters::ReplicaKey;

/// True if a leader with the voters `theirs` does not continue a log with the voters `ours`.
///
/// Having no voter in common is not enough, because all of them can be replaced while a node is
/// away. But that does not leave a minority of their number, or the one voter with another disk.
pub fn is_rival(ours: &[ReplicaKey], theirs: &[ReplicaKey]) -> bool {
    if theirs.iter().any(|key| key.directory.is_some() && ours.contains(key)) {
        return false;
    }
    match (ours, theirs) {
        (_, []) => false,
        ([our], [their]) => our.id == their.id && our.directory.and(their.directory).is_some(),
        _ => theirs.len() <= ours.len() / 2,
    }
}

#[cfg(test)]
mod tests {
    use ottla_types::{BrokerId, DirectoryId};

    use super::*;

    /// Voters by id and disk. Static ones have disk 0.
    fn keys(voters: &[(i32, u128)]) -> Vec<ReplicaKey> {
        let directory = |disk| (disk > 0).then(|| DirectoryId::from_u128(disk));
        let key = |&(id, disk)| ReplicaKey { id: BrokerId(id), directory: directory(disk) };
        voters.iter().map(key).collect()
    }

    #[test]
    fn changed_voters_are_no_rival_but_a_founder_is() {
        let rival = |ours: &[_], theirs: &[_]| is_rival(&keys(ours), &keys(theirs));
        let (dynamic, fixed) = ([(1, 1), (2, 1), (3, 1)], [(1, 0), (2, 0), (3, 0)]);
        for ours in [&dynamic, &fixed] {
            assert!(rival(ours, &[(3, 2)]) && rival(ours, &[(4, 2)]) && rival(ours, &[(3, 0)]));
            assert!(!rival(ours, ours));
            assert!(!rival(ours, &[(1, 2), (2, 2)]), "the last disk is being replaced");
        }
        assert!(rival(&[(1, 1)], &[(1, 2)]));
        assert!(!rival(&dynamic, &[(3, 1)]), "the others were removed");
        assert!(!rival(&[(1, 1)], &[(2, 1)]), "the controller was replaced");
        assert!(!rival(&[(1, 0)], &[(1, 1)]), "kraft.version was raised");
        assert!(!rival(&[], &[(1, 1)]));
    }
}
