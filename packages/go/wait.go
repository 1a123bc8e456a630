package ottlatest

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

const (
	defaultWaitTimeout = 30 * time.Second
	// After a wait has timed out, the broker still has to write its report.
	waitMargin = 10 * time.Second
)

// WaitOption changes what a wait waits for, or how long. One that does not apply to the wait fails the test.
type WaitOption func(*waitRequest)

type waitRequest struct {
	query      url.Values
	timeout    time.Duration
	inThisTest bool
}

// WaitTimeout replaces the default of 30 s, after which a wait fails the test with the report.
func WaitTimeout(timeout time.Duration) WaitOption {
	return func(request *waitRequest) { request.timeout = timeout }
}

// WaitMembers makes [Broker.WaitForAssignment] wait for at least so many members instead of one.
func WaitMembers(count int) WaitOption {
	return parameter("members", count)
}

// WaitTopic makes [Broker.WaitForAssignment] or [Broker.WaitForCommit] wait for all partitions of this topic.
func WaitTopic(name string) WaitOption {
	return parameter("topic", name)
}

// WaitInThisTest makes [Broker.WaitForRecords] and [Broker.Records] see only the records since the test called [Broker.Attach] or [Start].
func WaitInThisTest() WaitOption {
	return func(request *waitRequest) { request.inThisTest = true }
}

// WaitAfter makes [Broker.WaitForRecords] and [Broker.Records] see only the records after a [Broker.Mark].
func WaitAfter(mark string) WaitOption {
	return parameter("after", mark)
}

// Mark returns where the topic ends now, for [WaitAfter]. It need not exist yet.
func (b *Broker) Mark(t testing.TB, topic string) string {
	t.Helper()
	var response struct{ Mark string }
	if _, err := b.get(b.base(), "/wait/mark?topic="+url.QueryEscape(topic), callTimeout, &response); err != nil {
		t.Fatalf("ottla: %v", err)
	}
	return response.Mark
}

// markAll lets the broker wait briefly for new leaders. Then it responds with the marks that it has.
func (b *Broker) markAll() ([]string, error) {
	var response struct{ Marks []string }
	_, err := b.get(b.base(), "/wait/mark?timeout_ms=2000", reportTimeout, &response)
	return response.Marks, err
}

// WaitForAssignment waits until the group has its partitions. A record that is sent afterwards arrives also at a consumer that begins at the end.
func (b *Broker) WaitForAssignment(t testing.TB, group string, options ...WaitOption) {
	t.Helper()
	b.waitFor(t, "assigned", url.Values{"group": {group}}, options, nil)
}

// WaitForCommit waits until the group has committed all records of its topics.
func (b *Broker) WaitForCommit(t testing.TB, group string, options ...WaitOption) {
	t.Helper()
	b.waitFor(t, "committed", url.Values{"group": {group}}, options, nil)
}

// WaitForRecords waits until the topic has at least so many records that a consumer with read_committed would get.
func (b *Broker) WaitForRecords(t testing.TB, topic string, count int, options ...WaitOption) {
	t.Helper()
	b.waitFor(t, "records", url.Values{"topic": {topic}, "count": {fmt.Sprint(count)}}, options, nil)
}

func (b *Broker) waitFor(t testing.TB, condition string, query url.Values, options []WaitOption, result any) {
	t.Helper()
	test := b.attachmentOf(t)
	request := waitRequest{query: query, timeout: defaultWaitTimeout}
	for _, option := range options {
		option(&request)
	}
	if request.inThisTest {
		if (condition != "records" && condition != "matches") || query.Has("after") {
			t.Fatalf("ottla: WaitInThisTest applies only to WaitForRecords and Records without WaitAfter")
		}
		if test.marksError != nil {
			t.Fatalf("ottla: the start of this test was not marked: %v", test.marksError)
		}
		for _, mark := range test.marks {
			if strings.HasPrefix(mark, query.Get("topic")+":") {
				request.query.Set("after", mark)
			}
		}
	}
	request.query.Set("timeout_ms", fmt.Sprint(request.timeout.Milliseconds()))
	request.query.Set("since", fmt.Sprint(test.since.sinceMs))
	status, err := b.get(b.base(), "/wait/"+condition+"?"+request.query.Encode(), request.timeout+waitMargin, result)
	if status == http.StatusGatewayTimeout {
		test.isReported.Store(true)
		err = errors.Unwrap(err) // The status would suggest that the broker is at fault.
	}
	if err != nil {
		t.Fatalf("ottla: %v", err)
	}
}
