//! The unlimited retention that the controller stores for all brokers by itself. `[P]`
//!
//! Records that were written without expiry must survive a start with other defaults, also one of Kafka.
//! So the choice is stored as Kafka's own cluster-wide default, until a node starts with a limit. A value
//! that a user has stored is never changed.

use ottla_config::retention::RetentionChoice;

use super::machine::{ControllerMachine, config_record};
use crate::cluster::ConfigResource;
use crate::cluster::automatic_settings::{self, RETENTION};
use crate::cluster::records::MetadataRecord;

impl ControllerMachine {
    /// Returns the record that stores or removes the unlimited retention, if this node's settings ask for it.
    pub(super) fn follow_retention_choice(&self) -> Option<MetadataRecord> {
        let (image, all) = (self.image.stable(), ConfigResource::all_brokers());
        let is_stored = image.settings(&all).is_some_and(|it| it.contains_key(RETENTION));
        match self.options.retention {
            RetentionChoice::Unlimited if !is_stored && self.is_created_by_ottla() => {
                let mut record = config_record(&all, RETENTION, Some("-1"));
                if let MetadataRecord::Config(record) = &mut record {
                    automatic_settings::mark(record);
                }
                Some(record)
            }
            RetentionChoice::Limited if image.has_automatic_retention => {
                Some(config_record(&all, RETENTION, None))
            }
            _ => None,
        }
    }

    /// A cluster that Kafka has created keeps its retention. This node's own directory does not settle
    /// that if it may have joined other nodes, but then Ottla's first controller has marked the minimum.
    fn is_created_by_ottla(&self) -> bool {
        let image = self.image.stable();
        let is_new = image.metadata_version() == 0;
        self.options.is_formatted_by_ottla
            && (is_new || image.has_automatic_minimum || self.is_only_node())
    }
}
