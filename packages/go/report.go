package ottlatest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	lastLines     = 15
	hintsTimeout  = 2 * time.Second
	reportTimeout = 5 * time.Second
)

// The broker notes times in milliseconds. On Windows, our clock can also be a tick behind its clock.
func clockTick() time.Duration {
	if isWindows {
		return 16 * time.Millisecond
	}
	return time.Millisecond
}

// Hint is a likely mistake that the broker has noticed. Tests can rely on Kind; Text is for people.
type Hint struct {
	Kind   string
	TimeMs int64 `json:"time_ms"`
	Text   string
}

// window is the beginning of what a test's report covers. The zero value is the broker's start.
type window struct {
	sinceMs int64
	offsets map[*os.File]int64
}

// attachment is what the broker keeps for a running test.
type attachment struct {
	since       *window
	finalReport atomic.Pointer[string] // from just before Close
	isReported  atomic.Bool            // by the timeout of a wait
	marks       []string               // where the topics ended when the test began
	marksError  error                  // fails only a wait that needs them
}

// Attach logs what the broker saw if t fails, since the previous attached test ended. It is also the start for [WaitInThisTest].
// Call it first in each test that uses a broker from [New]. [Start] does it for its own test.
func (b *Broker) Attach(t testing.TB) {
	t.Helper()
	test := &attachment{since: b.window.Load()}
	test.marks, test.marksError = b.markAll()
	if _, isAttached := b.attached.LoadOrStore(t.Name(), test); isAttached {
		return
	}
	t.Cleanup(func() {
		t.Helper()
		// A test that panics is marked as failed only after its cleanups.
		hasFailed := t.Failed() || bytes.Contains(debug.Stack(), []byte("\npanic("))
		if hasFailed && !test.isReported.Load() {
			t.Log("Ottla at " + b.BootstrapServers() + ":\n" + b.Report(t))
		}
		// Otherwise the next window could include the end of this test.
		time.Sleep(clockTick())
		next := &window{time.Now().UnixMilli(), map[*os.File]int64{}}
		for _, log := range b.logs {
			if info, err := log.Stat(); err == nil {
				next.offsets[log] = info.Size()
			}
		}
		b.window.Store(next)
		b.attached.Delete(t.Name())
	})
}

// attachmentOf gives a test that is not attached the window of the next test.
func (b *Broker) attachmentOf(t testing.TB) *attachment {
	if test, isAttached := b.attached.Load(t.Name()); isAttached {
		return test.(*attachment)
	}
	return &attachment{since: b.window.Load(), marksError: errors.New("call Attach first, also in a subtest")}
}

// Hints returns the hints that the report of t would have, oldest first.
func (b *Broker) Hints(t testing.TB) []Hint {
	t.Helper()
	path := fmt.Sprint("/hints?since=", b.attachmentOf(t).since.sinceMs)
	var hints []Hint
	var failures []error
	for _, node := range b.addresses.Nodes {
		var response struct {
			Enabled bool
			Hints   []Hint
		}
		if _, err := b.get(node.HTTP, path, hintsTimeout, &response); err != nil {
			failures = append(failures, err)
		} else if !response.Enabled {
			failures = append(failures, errors.New("hints are off in this broker"))
		}
		for _, hint := range response.Hints {
			if !slices.ContainsFunc(hints, func(known Hint) bool { return known.Text == hint.Text }) {
				hints = append(hints, hint)
			}
		}
	}
	if len(failures) == len(b.addresses.Nodes) {
		t.Fatalf("ottla: no node gives hints: %v", errors.Join(failures...))
	}
	slices.SortStableFunc(hints, func(a, b Hint) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	return hints
}

// Report returns what t would log if it failed now, for people: hints, refusals, clients, topics, groups, open transactions and warnings.
func (b *Broker) Report(t testing.TB) string {
	test := b.attachmentOf(t)
	if final := test.finalReport.Load(); final != nil {
		return *final
	}
	return b.report(test.since)
}

// keepReports is for tests that fail after the broker has stopped, as with a deferred Close.
func (b *Broker) keepReports() {
	b.attached.Range(func(_, value any) bool {
		test := value.(*attachment)
		report := b.report(test.since)
		test.finalReport.CompareAndSwap(nil, &report)
		return true
	})
}

// report shows the end of the logs if the broker cannot tell what it saw.
func (b *Broker) report(since *window) string {
	var response struct{ Text string }
	status, err := b.get(b.base(), fmt.Sprint("/report?since=", since.sinceMs), reportTimeout, &response)
	if err == nil {
		return response.Text
	}
	reason, _, _ := strings.Cut(err.Error(), "\n")
	heading := fmt.Sprintf("The broker gave no report (%s). Its last lines:", reason)
	if status == 0 && b.hasDied() {
		heading = fmt.Sprintf("The broker has died (%v). Its last lines:", b.cmd.ProcessState)
		since = &window{} // It may have died in an earlier test.
	}
	lines := []string{heading}
	for index, log := range b.logs {
		prefix := ""
		if index > 0 {
			prefix = fmt.Sprintf("node %d: ", b.addresses.Nodes[index-1].ID)
		}
		all := strings.FieldsFunc(read(log, since.offsets[log]), func(letter rune) bool { return letter == '\n' })
		for _, line := range all[max(len(all)-lastLines, 0):] {
			lines = append(lines, prefix+line)
		}
	}
	return strings.Join(lines, "\n")
}

// read leaves the file's offset alone, at which the broker writes. What cannot be read is missing from the report.
func read(log *os.File, offset int64) string {
	// A node's log becomes shorter when it is rotated.
	if info, err := log.Stat(); err == nil && offset > info.Size() {
		offset = 0
	}
	text, _ := io.ReadAll(io.NewSectionReader(log, offset, math.MaxInt64-offset))
	return string(text)
}
