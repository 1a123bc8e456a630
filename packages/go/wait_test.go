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
