//! Classic groups that become consumer groups, or come from them. `[P]`

use std::sync::Arc;

use ottla_groups::{ClassicMember, ClassicState, Client, Downgrade};
use ottla_metadata::replicated::Now;
use ottla_protocol::ErrorCode;

use super::answers::{refuse_join, refuse_sync};
use super::member::Member;
use super::notices::Reason;
use super::{ClassicConfig, ClassicGroup, ClassicGroupState, Out};

impl ClassicGroup {
    /// What a consumer group takes over.
    pub fn to_state(&self) -> ClassicState {
        let members = self.members.values().map(|member| ClassicMember {
            id: member.id.clone(),
            instance_id: member.instance_id.clone(),
            client: Client { id: member.client_id.clone(), host: member.client_host.clone() },
            rebalance_timeout: member.rebalance_timeout,
            session_timeout: member.session_timeout,
            protocols: member.protocols.clone(),
            assignment: member.assignment.clone(),
        });
        ClassicState {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            members: members.collect(),
        }
    }

    /// The group that replaces a consumer group. Adds its record to the decision.
    pub fn downgrade(
        id: &Arc<str>,
        now: Now,
        downgrade: Downgrade,
        config: &ClassicConfig,
        out: &mut Out,
    ) -> Self {
        let mut group = Self::new(id.clone(), now.wall);
        group.generation = downgrade.state.generation;
        group.protocol_type = Some(super::CONSUMER.into());
        for member in downgrade.state.members {
            group.insert(Member {
                id: member.id,
                instance_id: member.instance_id,
                client_id: member.client.id,
                client_host: member.client.host,
                rebalance_timeout: member.rebalance_timeout,
                session_timeout: member.session_timeout,
                protocols: member.protocols,
                assignment: member.assignment,
                joining: None,
                syncing: None,
                is_new: false,
                deadline: now.monotonic + member.session_timeout,
            });
        }
        group.protocol = group.elect_protocol();
        group.note_subscriptions();
        group.state = ClassicGroupState::Stable;
        group.assigned_at = now.next_offset + i64::try_from(out.records.len()).unwrap_or(0);
        if downgrade.rebalance {
            // Tells the next coordinator that partitions may have no owner. Kafka elects a leader
            // when it loads the record.
            group.leader = None;
        }
        out.records.push(group.record());
        if downgrade.rebalance {
            group.rebalance_after_downgrade(now, config, out);
        }
        group
    }

    pub fn rebalance_after_downgrade(&mut self, now: Now, config: &ClassicConfig, out: &mut Out) {
        self.prepare_rebalance(now, Reason::Downgraded, config, out);
    }

    /// Answers all joins and syncs that wait.
    pub fn refuse_waiting(&mut self, error: ErrorCode, out: &mut Out) {
        for member in self.members.values_mut() {
            let join = member.joining.take().map(|ticket| refuse_join(ticket, &member.id, error));
            let sync = member.syncing.take().map(|ticket| (ticket, refuse_sync(error)));
            out.answers.extend(join.into_iter().chain(sync));
        }
    }
}
