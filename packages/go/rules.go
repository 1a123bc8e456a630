package ottlatest

import (
	"fmt"
	"net/http"
	"testing"
	"time"
)

// Scope limits which requests a rule applies to, or how often: by default all, always.
type Scope func(rule map[string]any)

// Topic matches requests for this topic.
func Topic(name string) Scope { return func(rule fields) { rule["topic"] = name } }

// Partition matches requests for this partition.
func Partition(index int) Scope { return func(rule fields) { rule["partition"] = index } }

// Group matches requests for this group.
func Group(id string) Scope { return func(rule fields) { rule["group"] = id } }

// TransactionalID matches requests of this transactional producer.
func TransactionalID(id string) Scope { return func(rule fields) { rule["transactional_id"] = id } }

// ClientID matches requests of this client.
func ClientID(id string) Scope { return func(rule fields) { rule["client_id"] = id } }

// OnNode matches requests to this broker.
func OnNode(id int) Scope { return func(rule fields) { rule["node"] = id } }

// Skip lets so many matching requests pass first.
func Skip(requests int) Scope { return func(rule fields) { rule["skip"] = requests } }

// Times lets the rule fire only so often.
func Times(count int) Scope { return func(rule fields) { rule["times"] = count } }

// Probability lets the rule fire by chance. The same seed fires on the same matching requests.
func Probability(probability float64, seed uint64) Scope {
	return func(rule fields) { rule["probability"], rule["seed"] = probability, seed }
}

// Optional lets the test pass although the rule never fires.
func Optional() Scope { return func(rule fields) { rule["optional"] = true } }

// Fail responds to an API, such as "Produce", with an error, such as "NOT_LEADER_OR_FOLLOWER", instead of carrying out the request.
func (b *Broker) Fail(t testing.TB, api, errorName string, scopes ...Scope) *Rule {
	t.Helper()
	return b.addRule(t, fields{"api": api, "effect": "error", "error": errorName}, scopes)
}

// FailAfter carries out the request, and then responds with an error.
func (b *Broker) FailAfter(t testing.TB, api, errorName string, scopes ...Scope) *Rule {
	t.Helper()
	return b.addRule(t, fields{"api": api, "effect": "error_after", "error": errorName}, scopes)
}

// Delay carries out the request, and delays its response.
func (b *Broker) Delay(t testing.TB, api string, delay time.Duration, scopes ...Scope) *Rule {
	t.Helper()
	return b.addRule(t, fields{"api": api, "effect": "delay", "delay_ms": delay.Milliseconds()}, scopes)
}

// Disconnect closes the connection instead of carrying out the request.
func (b *Broker) Disconnect(t testing.TB, api string, scopes ...Scope) *Rule {
	t.Helper()
	return b.addRule(t, fields{"api": api, "effect": "disconnect"}, scopes)
}

// LoseResponse carries out the request, and closes the connection instead of responding.
func (b *Broker) LoseResponse(t testing.TB, api string, scopes ...Scope) *Rule {
	t.Helper()
	return b.addRule(t, fields{"api": api, "effect": "lose_response"}, scopes)
}

func (b *Broker) addRule(t testing.TB, body fields, scopes []Scope) *Rule {
	t.Helper()
	for _, scope := range scopes {
		scope(body)
	}
	rule := &Rule{broker: b}
	b.mustCall(t, http.MethodPost, "rules", body, rule)
	t.Cleanup(func() {
		t.Helper()
		rule.Remove(t)
	})
	return rule
}

// Rule is a rule in the broker. It ends with the test that added it, and fails that test if it has never fired and is not [Optional].
type Rule struct {
	ID     int
	broker *Broker
	final  *ruleState
}

type ruleState struct {
	Hits    int
	Unfired string
}

// failIfUnfired leaves a test alone that has failed or is skipped, since that can be why the rule has not fired.
func (s ruleState) failIfUnfired(t testing.TB) {
	t.Helper()
	if s.Unfired != "" && !t.Failed() && !t.Skipped() {
		t.Errorf("ottla: %s", s.Unfired)
	}
}

// Hits returns how often the rule has fired; after its removal, the final count.
func (r *Rule) Hits(t testing.TB) int {
	t.Helper()
	state := r.final
	if state == nil {
		r.broker.mustCall(t, http.MethodGet, fmt.Sprint("rules/", r.ID), nil, &state)
	}
	return state.Hits
}

// Wait waits until the rule has fired so often, and fails the test if it does not in time.
func (r *Rule) Wait(t testing.TB, hits int, timeout time.Duration) {
	t.Helper()
	for deadline := time.Now().Add(timeout); r.Hits(t) < hits; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("ottla: rule %d has not fired %d times within %v", r.ID, hits, timeout)
		}
	}
}

// Remove removes the rule, unless it is gone already, or its broker is.
func (r *Rule) Remove(t testing.TB) {
	t.Helper()
	status, err := r.broker.call(http.MethodDelete, fmt.Sprint("rules/", r.ID), nil, &r.final)
	if err != nil && status != http.StatusNotFound && !r.broker.isStopped.Load() && !r.broker.hasDied() {
		t.Fatalf("ottla: removing rule %d: %v", r.ID, err)
	}
	if err == nil {
		r.final.failIfUnfired(t)
	}
}
