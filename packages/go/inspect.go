package ottlatest

import (
	"net/http"
	"testing"
)

// Request is a request of a client. What is absent has the zero value.
type Request struct {
	TimeMs     int64  `json:"time_ms"`
	ClientID   string `json:"client_id"`
	Address    string
	API        string
	Version    int
	Topics     []string
	Group      string
	Error      string  // the first error in the response
	DurationMs float64 `json:"duration_ms"`
	Rule       int     // the id of the rule that fired
	Responded  bool
	Node       int // known in a cluster
}

// Requests returns the recent requests of clients, oldest first.
func (b *Broker) Requests(t testing.TB) []Request {
	t.Helper()
	var result struct{ Requests []Request }
	b.mustCall(t, http.MethodGet, "requests", nil, &result)
	return result.Requests
}

// ClearRequests forgets the recent requests.
func (b *Broker) ClearRequests(t testing.TB) {
	t.Helper()
	b.mustCall(t, http.MethodDelete, "requests", nil, nil)
}

// Node is a node of a cluster.
type Node struct {
	ID      int
	Address string
	State   string // "running", "paused" or "stopped"
	Log     string // the path of its output
}

// Nodes returns all nodes, ordered by id.
func (c *Cluster) Nodes(t testing.TB) []Node {
	t.Helper()
	var result struct{ Nodes []Node }
	c.mustCall(t, http.MethodGet, "nodes", nil, &result)
	return result.Nodes
}
