//! Creates and deletes access control entries. `[P]`

use std::sync::Arc;

use ottla_protocol::messages::remove_access_control_entry_record::RemoveAccessControlEntryRecord;
use ottla_protocol::{ApiError, ErrorCode};
use ottla_security::acl::{Acl, AclFilter, InvalidAcl, validate};
use ottla_types::SortedSet;

use super::command::Answer;
use super::machine::{ControllerMachine, RECORDS_PER_REQUEST, Written, check_count, check_size};
use crate::cluster::records::level;

/// Maximum number of ACLs in the answer to a deletion, which lists an ACL for each of its filters.
const MAX_MATCHES: usize = 10 * RECORDS_PER_REQUEST;

impl ControllerMachine {
    /// Creates the valid ACLs together. One that exists already is no error.
    pub(super) fn create_acls(&mut self, acls: Vec<Acl>) -> Result<Written, ApiError> {
        let supports_ranges = self.image.metadata_version() >= level::ACL_HOST_RANGES;
        let mut known = self.image.security.acl_index.clone();
        let (mut records, mut results) = (Vec::new(), Vec::new());
        for acl in acls {
            let result = validate(&acl, supports_ranges).map_err(refusal);
            if result.is_ok() && !known.contains(&acl) {
                let acl = Acl { id: self.random.uuid(), ..acl };
                known.insert(Arc::new(acl.clone()));
                records.push(acl.into());
                check_size(&records)?;
            }
            results.push(result);
        }
        Ok(Written::atomic(records, Answer::Each(results)))
    }

    /// Deletes the ACLs that the filters select, all together.
    pub(super) fn delete_acls(&self, filters: &[AclFilter]) -> Result<Written, ApiError> {
        check_count(filters.len())?;
        let invalid = |text: &str| ApiError::new(ErrorCode::InvalidRequest, text);
        let (mut ids, mut matches, mut results) = (SortedSet::new(), 0, Vec::new());
        for filter in filters {
            let index = &self.image.security.acl_index;
            let selected: Result<Vec<_>, _> =
                filter.validate().map(|()| index.matching(filter).cloned().collect());
            matches += selected.as_ref().map_or(0, Vec::len);
            ids.extend(selected.iter().flatten().map(|acl| acl.id));
            if ids.len() > RECORDS_PER_REQUEST || matches > MAX_MATCHES {
                return Err(invalid(&format!(
                    "Cannot remove more than {RECORDS_PER_REQUEST} acls in a single delete \
                     operation."
                )));
            }
            results.push(selected.map_err(invalid));
        }
        let record = |id| RemoveAccessControlEntryRecord { id, ..Default::default() }.into();
        Ok(Written::atomic(ids.into_iter().map(record).collect(), Answer::DeletedAcls(results)))
    }
}

fn refusal(invalid: InvalidAcl) -> ApiError {
    let code = match invalid {
        InvalidAcl::Field(_) => ErrorCode::InvalidRequest,
        InvalidAcl::RangeUnsupported => ErrorCode::UnsupportedVersion,
    };
    ApiError::new(code, invalid.to_string())
}
