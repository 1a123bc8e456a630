package ottlatest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"sort"
	"strings"
	"testing"
	"time"
)

const (
	maxReportLines = 50
	lastLines      = 5
	hintsTimeout   = 2 * time.Second
)

var (
	warnings     = regexp.MustCompile(`(?m)^\[.{23}\] (WARN|ERROR) .*|^thread .* panicked at .*(\n[^[\n].*)*`)
	explanations = regexp.MustCompile(`(?m)^\[.{23}\] INFO .* \((hints|refusals)\)$`)
	endedNodes   = regexp.MustCompile(`(?m)^node \d+ has ended \([^;]*\)`)
)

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

// Attach logs what the broker saw if t fails: hints, refusals and warnings since the previous attached test ended.
// Call it first in each test that uses a broker from [New]. [Start] does it for its own test.
func (b *Broker) Attach(t testing.TB) {
	t.Helper()
	since := b.window.Load()
	if _, isAttached := b.attached.LoadOrStore(t.Name(), since); isAttached {
		return
	}
	t.Cleanup(func() {
		t.Helper()
		// A test that panics is marked as failed only after its cleanups.
		if t.Failed() || bytes.Contains(debug.Stack(), []byte("\npanic(")) {
			if report := b.report(since); report != "" {
				t.Log("Ottla at " + b.BootstrapServers() + ":\n" + report)
			}
		}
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

// Hints returns the hints that the report of t would have, oldest first.
func (b *Broker) Hints(t testing.TB) []Hint {
	t.Helper()
	since := b.window.Load()
	if own, isAttached := b.attached.Load(t.Name()); isAttached {
		since = own.(*window)
	}
	seen := b.ask(since)
	if len(seen.responded) == 0 {
		t.Fatalf("ottla: no node gives hints: %v", seen.err)
	}
	return seen.hints
}

// observations are the responses of all nodes, with each text once.
type observations struct {
	hints     []Hint
	refusals  []string
	counts    map[string]int // by refusal
	responded map[int]bool   // by node
	err       error          // why the other nodes did not
}

func (b *Broker) ask(since *window) observations {
	seen := observations{counts: map[string]int{}, responded: map[int]bool{}}
	for _, node := range b.addresses.Nodes {
		var response struct {
			Enabled  bool
			Hints    []Hint
			Refusals []struct {
				Text  string
				Count int
			}
		}
		_, err := b.request(http.MethodGet, fmt.Sprint(b.scheme, node.HTTP, "/hints?since=", since.sinceMs), hintsTimeout, nil, &response)
		if err == nil && !response.Enabled {
			err = errors.New("hints are off in this broker")
		}
		if err != nil {
			seen.err = err
			continue
		}
		seen.responded[node.ID] = true
		for _, hint := range response.Hints {
			if !slices.ContainsFunc(seen.hints, func(known Hint) bool { return known.Text == hint.Text }) {
				seen.hints = append(seen.hints, hint)
			}
		}
		for _, refusal := range response.Refusals {
			seen.refusals = append(seen.refusals, refusal.Text)
			seen.counts[refusal.Text] += refusal.Count
		}
	}
	sort.SliceStable(seen.hints, func(i, j int) bool { return seen.hints[i].TimeMs < seen.hints[j].TimeMs })
	return seen
}

func (b *Broker) report(since *window) string {
	seen, stderr := b.ask(since), b.logs[0]
	hasDied := seen.err != nil && b.hasDied()
	lines := endedNodes.FindAllString(read(stderr, since.offsets[stderr]), -1)
	if hasDied {
		all := strings.Split(strings.TrimSpace(read(stderr, 0)), "\n")
		lines = append(lines, fmt.Sprintf("The broker has died (%v). Its last lines:", b.cmd.ProcessState))
		lines = append(lines, all[max(len(all)-lastLines, 0):]...)
	}
	for _, hint := range seen.hints {
		lines = append(lines, "Hint: "+hint.Text)
	}
	for _, text := range seen.refusals {
		if count := seen.counts[text]; count > 1 {
			text += fmt.Sprintf(" (%d times)", count)
		}
		lines = append(lines, "Refused: "+text)
	}
	for _, pattern := range []*regexp.Regexp{explanations, warnings} {
		for index, node := range b.addresses.Nodes {
			log, prefix := stderr, ""
			if node.Log != "" {
				log, prefix = b.logs[index+1], fmt.Sprintf("node %d: ", node.ID)
			}
			if pattern == warnings || !seen.responded[node.ID] {
				for _, found := range pattern.FindAllString(read(log, since.offsets[log]), -1) {
					lines = append(lines, strings.Split(prefix+found, "\n")...)
				}
			}
		}
	}
	return shorten(lines)
}

func shorten(lines []string) string {
	known := map[string]bool{}
	lines = slices.DeleteFunc(lines, func(line string) bool {
		isRepeated := known[line]
		known[line] = true
		return isRepeated || strings.Contains(line, "] WARN Failures on demand are on") // Each broker of a test warns of that.
	})
	if len(lines) > maxReportLines {
		lines = append(lines[:maxReportLines], fmt.Sprintf("... and %d more lines", len(lines)-maxReportLines))
	}
	return strings.Join(lines, "\n")
}

// read leaves the file's offset alone, at which the broker writes. What cannot be read is missing from the report.
func read(log *os.File, offset int64) string {
	text, _ := io.ReadAll(io.NewSectionReader(log, offset, math.MaxInt64-offset))
	return string(text)
}
