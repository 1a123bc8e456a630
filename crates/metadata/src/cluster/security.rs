//! Quotas, access control entries, credentials and tokens. `[P]`
//!
//! They are stored as records, because snapshots must contain them even if this broker does not use
//! them.

use std::sync::Arc;

use ottla_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use ottla_protocol::messages::client_quota_record::ClientQuotaRecord;
use ottla_protocol::messages::delegation_token_record::DelegationTokenRecord;
use ottla_protocol::messages::user_scram_credential_record::UserScramCredentialRecord;
use ottla_security::acl::AclIndex;
use ottla_types::SortedMap;
use uuid::Uuid;

use super::SharedMap;

/// The entity of a quota: names by type of entity, `None` for the default.
pub type QuotaEntity = SortedMap<Arc<str>, Option<Arc<str>>>;

/// The entity that a record names.
pub fn quota_entity(record: &ClientQuotaRecord) -> QuotaEntity {
    let parts = record.entity.iter();
    parts
        .map(|it| ((&it.entity_type).into(), it.entity_name.as_ref().map(Arc::<str>::from)))
        .collect()
}

/// The metadata about security and quotas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Security {
    /// Quotas by entity and key.
    pub client_quotas: SharedMap<(QuotaEntity, Arc<str>), f64>,
    /// Access control entries by id.
    pub acls: SharedMap<Uuid, Arc<AccessControlEntryRecord>>,
    /// The same entries, by the resources to which they apply.
    pub acl_index: AclIndex,
    /// SCRAM credentials by mechanism and user.
    pub scram: SharedMap<(i8, Arc<str>), Arc<UserScramCredentialRecord>>,
    /// Delegation tokens by id.
    pub delegation_tokens: SharedMap<Arc<str>, Arc<DelegationTokenRecord>>,
}

impl Security {
    /// Adds an access control entry, or replaces the one with its id.
    pub(super) fn add_acl(&mut self, record: &AccessControlEntryRecord) {
        self.remove_acl(record.id);
        let acl = Arc::new(record.clone());
        self.acls.insert(record.id, Arc::clone(&acl));
        self.acl_index.insert(acl);
    }

    /// Removes an access control entry; `None` if the id is unknown.
    pub(super) fn remove_acl(&mut self, id: Uuid) -> Option<()> {
        self.acls.remove(&id).map(|acl| self.acl_index.remove(&acl))
    }

    /// Applies a quota.
    pub(super) fn replay_quota(&mut self, record: &ClientQuotaRecord) {
        let key = (quota_entity(record), Arc::from(&record.key));
        if record.remove {
            self.client_quotas.remove(&key);
        } else {
            self.client_quotas.insert(key, record.value);
        }
    }
}
