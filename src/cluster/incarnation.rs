//! Incarnation ids, which tell the processes of a broker apart. `[P]`
//!
//! Kafka's are random. Ottla's end with bits that stay the same until the computer restarts or a log
//! directory is replaced. A process that is killed leaves its writes in the page cache, so equal bits
//! show the controller that the next one has all records, without a field of our own in the request.

use uuid::Uuid;

use crate::types::DirectoryId;

/// The bits that are not random.
const SHARED_BITS: u128 = (1 << 56) - 1;

/// The id of a new process. `boot` identifies this start of the operating system.
pub fn id(random: Uuid, boot: Option<Uuid>, directories: &[DirectoryId]) -> Uuid {
    let Some(boot) = boot else { return random };
    let shared = directories.iter().fold(boot.as_u128(), |bits, it| bits ^ it.as_u128());
    Uuid::from_u128(random.as_u128() & !SHARED_BITS | shared & SHARED_BITS)
}

/// True if two processes have the same directories, and their computer has not restarted in between.
pub fn is_same_boot(first: Uuid, second: Uuid) -> bool {
    (first.as_u128() ^ second.as_u128()) & SHARED_BITS == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sys::random::Random;

    #[test]
    fn ids_match_only_with_the_same_boot_and_directories() {
        let random = Random::from_seed(1);
        let [boot, disk, other] = [(); 3].map(|()| random.uuid());
        let new = |boot, disk| id(random.uuid(), boot, &[disk]);
        let (first, second) = (new(Some(boot), disk), new(Some(boot), disk));
        assert!(first != second && is_same_boot(first, second));
        assert!(!is_same_boot(first, new(Some(other), disk)));
        assert!(!is_same_boot(first, new(Some(boot), other)));
        assert!(!is_same_boot(new(None, disk), new(None, disk)));
    }
}
