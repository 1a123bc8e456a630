//go:build unix || windows

package ottlatest

import (
	"testing"
)

func TestWaitsNeedNoFailuresOnDemand(t *testing.T) {
	broker := Start(t, topics, WithSetting("ottla.faults.enable", false))
	produce(t, broker)
	broker.WaitForRecords(t, "orders", 1)
	tool(broker, "console-consumer", "--topic", "orders", "--group", "a b&c+ü", "--from-beginning", "--max-messages", "1")
	broker.WaitForCommit(t, "a b&c+ü", WaitTopic("orders"))
	matches(t, `Topic "orders": 1 record written`, broker.Report(t))
}

func TestAnOptionOfAnotherWaitIsRefused(t *testing.T) {
	broker := Start(t)
	for _, option := range []WaitOption{WaitMembers(2), WaitTopic("other")} {
		failsWith(t, "400 Bad Request", func(t testing.TB) { broker.WaitForRecords(t, "orders", 1, option, WaitTimeout(0)) })
	}
}

func TestATimeoutShowsTheReportOnce(t *testing.T) {
	logged := reportOf(t, func(own testing.TB) {
		broker := Start(own)
		for _, text := range []string{"ottla: Timed out", "No client has connected"} {
			failsWith(own, text, func(t testing.TB) { broker.WaitForAssignment(t, "billing", WaitMembers(2), WaitTimeout(0)) })
		}
	})
	equal(t, logged, "")
}

func TestEarlierTestsDoNotCount(t *testing.T) {
	broker := Start(t, topics)
	for _, name := range []string{"first", "second"} {
		t.Run(name, func(t *testing.T) {
			failsWith(t, "call Attach", func(t testing.TB) { broker.WaitForRecords(t, "orders", 1, WaitInThisTest()) })
			broker.Attach(t)
			mark := broker.Mark(t, "orders")
			produce(t, broker)
			for _, option := range []WaitOption{WaitInThisTest(), WaitAfter(mark)} {
				broker.WaitForRecords(t, "orders", 1, option)
				failsWith(t, "it has 1", func(t testing.TB) { broker.WaitForRecords(t, "orders", 2, option, WaitTimeout(0)) })
			}
		})
	}
	broker.WaitForRecords(t, "orders", 2, WaitInThisTest())
	failsWith(t, "applies only", func(t testing.TB) { broker.WaitForCommit(t, "billing", WaitInThisTest()) })
}

func TestAResetCanKeepTopics(t *testing.T) {
	broker := Start(t, topics)
	produce(t, broker)
	mark := broker.Mark(t, "orders")
	broker.ResetKeepingTopics(t)
	equal(t, broker.Mark(t, "orders"), mark)
	failsWith(t, "it has 0", func(t testing.TB) { broker.WaitForRecords(t, "orders", 1, WaitTimeout(0)) })
}

func TestRecordsAreFilteredAndAwaited(t *testing.T) {
	broker := Start(t, topics)
	produce(t, broker)
	records := broker.Records(t, "orders", MatchSearch("BOOK"), MatchPartition(0), WaitCount(1), WaitInThisTest())
	equal(t, len(records), 1)
	equal(t, []any{records[0].Value, records[0].ValueBytes, records[0].KeyBytes}, []any{"book", []byte("book"), []byte(nil)})
	for _, option := range []WaitOption{MatchKey("a"), MatchHeader("a"), MatchWhere("a")} {
		equal(t, len(broker.Records(t, "orders", option)), 0)
		failsWith(t, "value book", func(t testing.TB) { broker.Records(t, "orders", option, WaitCount(1), WaitTimeout(0)) })
	}
}
