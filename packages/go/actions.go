package ottlatest

import (
	"net/http"
	"testing"
)

// Rebalance begins a rebalance. Members learn of it with their next heartbeat.
func (b *Broker) Rebalance(t testing.TB, group string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/rebalance", fields{"group": group}, nil)
}

// ExpireMember ends the session of the member with this member id, instance id or client id.
func (b *Broker) ExpireMember(t testing.TB, group, member string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/expire-member", fields{"group": group, "member": member}, nil)
}

// ExpireMembers ends the sessions of all members.
func (b *Broker) ExpireMembers(t testing.TB, group string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/expire-member", fields{"group": group}, nil)
}

// TimeOutTransaction aborts the open transaction as if its time were up.
func (b *Broker) TimeOutTransaction(t testing.TB, transactionalID string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/time-out-transaction", fields{"transactional_id": transactionalID}, nil)
}

// RunRetention deletes what is beyond the topic's retention.ms or retention.bytes.
func (b *Broker) RunRetention(t testing.TB, topic string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/run-retention", fields{"topic": topic}, nil)
}

// RunCompaction compacts a topic whose cleanup.policy says so.
func (b *Broker) RunCompaction(t testing.TB, topic string) {
	t.Helper()
	b.mustCall(t, http.MethodPost, "actions/run-compaction", fields{"topic": topic}, nil)
}

// Reset deletes all records, groups, rules and recent requests. Only the topics at start remain.
func (b *Broker) Reset(t testing.TB) {
	t.Helper()
	b.reset(t, fields{})
}

// ResetKeepingTopics is the reset for clients that stay alive: all topics keep their ids and offsets, and lose only their records.
func (b *Broker) ResetKeepingTopics(t testing.TB) {
	t.Helper()
	b.reset(t, fields{"keep_topics": true})
}

// reset judges the rules first, because a reset removes them.
func (b *Broker) reset(t testing.TB, body fields) {
	t.Helper()
	var unfired struct{ Rules []ruleState }
	b.mustCall(t, http.MethodGet, "unfired", nil, &unfired)
	for _, rule := range unfired.Rules {
		rule.failIfUnfired(t)
	}
	b.mustCall(t, http.MethodPost, "actions/reset", body, nil)
}

// MoveLeader makes another in-sync replica the leader, and returns its id.
func (c *Cluster) MoveLeader(t testing.TB, topic string, partition int) int {
	t.Helper()
	var result struct{ Leader int }
	c.mustCall(t, http.MethodPost, "actions/move-leader", fields{"topic": topic, "partition": partition}, &result)
	return result.Leader
}

// MoveLeaderTo makes this node the leader.
func (c *Cluster) MoveLeaderTo(t testing.TB, topic string, partition, node int) {
	t.Helper()
	c.mustCall(t, http.MethodPost, "actions/move-leader", fields{"topic": topic, "partition": partition, "node": node}, nil)
}

// KillNode ends the process of a node with SIGKILL.
func (c *Cluster) KillNode(t testing.TB, node int) {
	t.Helper()
	c.mustCall(t, http.MethodPost, "actions/kill-node", fields{"node": node}, nil)
}

// PauseNode stops a node with SIGSTOP: its connections stay open, and it responds to nothing.
func (c *Cluster) PauseNode(t testing.TB, node int) {
	t.Helper()
	c.mustCall(t, http.MethodPost, "actions/pause-node", fields{"node": node}, nil)
}

// ResumeNode lets a paused node go on.
func (c *Cluster) ResumeNode(t testing.TB, node int) {
	t.Helper()
	c.mustCall(t, http.MethodPost, "actions/resume-node", fields{"node": node}, nil)
}

// RestartNode starts a node again, and waits until it serves. A node that runs is first shut down.
func (c *Cluster) RestartNode(t testing.TB, node int) {
	t.Helper()
	c.mustCall(t, http.MethodPost, "actions/restart-node", fields{"node": node}, nil)
}
