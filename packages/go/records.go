package ottlatest

import (
	"fmt"
	"net/url"
	"testing"
)

// TopicRecord is a record of a topic. What is absent has the zero value.
type TopicRecord struct {
	Partition   int
	Offset      int64
	TimestampMs int64 `json:"timestamp_ms"`
	// Key and Value are text, which is JSON if they have a schema.
	Key, Value string
	Headers    []TopicHeader
	// KeyBytes and ValueBytes are as stored. ValueBytes is nil in a tombstone.
	KeyBytes   []byte `json:"key_bytes"`
	ValueBytes []byte `json:"value_bytes"`
	// DecodeError says why the registry could not decode a key or value that names a schema.
	DecodeError string `json:"decode_error"`
}

// TopicHeader is a header of a [TopicRecord], as text.
type TopicHeader struct{ Key, Value string }

// Records returns the records of the topic that a consumer with read_committed would get, ordered by partition and offset.
// It takes the Match options, [WaitCount], [WaitTimeout], [WaitInThisTest] and [WaitAfter].
func (b *Broker) Records(t testing.TB, topic string, options ...WaitOption) []TopicRecord {
	t.Helper()
	var response struct {
		Records []TopicRecord
		Notes   []string
	}
	b.waitFor(t, "matches", url.Values{"topic": {topic}}, options, &response)
	for _, note := range response.Notes {
		t.Log("ottla: " + note)
	}
	return response.Records
}

// WaitCount makes [Broker.Records] wait until at least so many records match.
func WaitCount(count int) WaitOption { return parameter("count", count) }

// MatchKey selects the records with exactly this key.
func MatchKey(key string) WaitOption { return parameter("key", key) }

// MatchHeader selects records by a header, as in "trace", "source=shop" or "retry>3".
func MatchHeader(condition string) WaitOption { return parameter("header", condition) }

// MatchWhere selects records by their JSON value, as in "city=Oslo and total>100".
func MatchWhere(condition string) WaitOption { return parameter("where", condition) }

// MatchSearch selects the records that have this text in their key, value or headers, in any case.
func MatchSearch(text string) WaitOption { return parameter("search", text) }

// MatchPartition selects the records of one partition.
func MatchPartition(index int) WaitOption { return parameter("partition", index) }

func parameter(name string, value any) WaitOption {
	return func(request *waitRequest) { request.query.Add(name, fmt.Sprint(value)) }
}
