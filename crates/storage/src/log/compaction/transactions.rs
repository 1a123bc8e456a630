//! The state of transactions during a compaction, from the first batch of a log on. `[P]`
//!
//! Records of aborted transactions are removed. A marker is removed when no record of its
//! transaction is left, and its delete horizon has passed (see `filter.rs`).

use ottla_records::batch::BatchHeader;
use ottla_records::control::ControlType;
use ottla_system::sys::hash::{HashMap, HashSet};
use ottla_types::{ProducerId, Sort as _};

use crate::log::txn_index::AbortedTransaction;

/// The transactions at the present position in the log.
#[derive(Debug, Default)]
pub struct CleanedTransactions {
    /// Aborted transactions that begin later, the next one last.
    coming: Vec<AbortedTransaction>,
    /// Aborted transactions that have begun, and whether one of their batches was seen.
    aborted: HashMap<ProducerId, (AbortedTransaction, bool)>,
    /// Producers with batches of a transaction that will be committed.
    committed: HashSet<ProducerId>,
}

/// What a transaction marker means for the compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerFate {
    /// No record of its transaction is left.
    pub is_last_trace: bool,
    /// The transaction that it aborts, if records of it are left. The index of the new segment must
    /// contain it.
    pub aborts: Option<AbortedTransaction>,
}

impl CleanedTransactions {
    /// The state before the first batch. `aborted` are the aborted transactions of the log, in any
    /// order.
    pub fn new(mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.order_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
        Self { coming: aborted, ..Self::default() }
    }

    /// Processes a batch of records; true if they were aborted.
    pub fn on_records(&mut self, header: &BatchHeader) -> bool {
        self.advance(header);
        if !header.attributes.is_transactional() {
            return false;
        }
        if let Some((_, seen)) = self.aborted.get_mut(&header.producer_id) {
            *seen = true;
            return true;
        }
        self.committed.insert(header.producer_id);
        false
    }

    /// Processes a control batch. `kind` is the type of its record, if it still has one.
    pub fn on_control(&mut self, header: &BatchHeader, kind: Option<ControlType>) -> MarkerFate {
        self.advance(header);
        let producer = header.producer_id;
        match kind {
            Some(ControlType::Abort) => {
                let aborted = self.aborted.remove(&producer);
                let aborts = aborted.filter(|(_, seen)| *seen).map(|(transaction, _)| transaction);
                MarkerFate { is_last_trace: aborts.is_none(), aborts }
            }
            Some(ControlType::Commit) => {
                MarkerFate { is_last_trace: !self.committed.remove(&producer), aborts: None }
            }
            Some(_) => MarkerFate { is_last_trace: false, aborts: None },
            // Its record was removed before, and the header was kept because of the producer.
            None => MarkerFate { is_last_trace: true, aborts: None },
        }
    }

    fn advance(&mut self, header: &BatchHeader) {
        let reached = header.last_offset();
        while let Some(next) = self.coming.pop_if(|next| next.first_offset <= reached) {
            self.aborted.entry(next.producer_id).or_insert((next, false));
        }
    }
}
