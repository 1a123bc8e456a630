// The waits with franz-go. The check `packages` adds this file to a copy of examples/go.

package shop

import (
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"ottla/ottlatest"
)

var billingTopics = ottlatest.WithTopics("orders:3", "invoices")

func TestWaitsOnOneNode(t *testing.T) {
	broker := ottlatest.Start(t, billingTopics)
	recordsAfterTheAssignmentArrive(t, broker, broker.Addrs())
}

func TestWaitsWithAPausedNode(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no clusters")
	}
	cluster := ottlatest.StartCluster(t, 3, billingTopics)
	cluster.PauseNode(t, 1)
	recordsAfterTheAssignmentArrive(t, cluster.Broker, cluster.Addrs()[1:])
}

func recordsAfterTheAssignmentArrive(t *testing.T, broker *ottlatest.Broker, seeds []string) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	sendToEachPartition := func() {
		for partition := range int32(3) {
			if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: partition}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	sendToEachPartition()
	// The delay widens the gap in which a consumer has its partitions, but has not looked up their end.
	broker.Delay(t, "OffsetFetch", 300*time.Millisecond)
	startBilling(t, seeds)
	startBilling(t, seeds)
	broker.WaitForAssignment(t, "billing", ottlatest.WaitMembers(2), ottlatest.WaitTimeout(90*time.Second))
	sendToEachPartition()
	broker.WaitForCommit(t, "billing")
	broker.WaitForRecords(t, "invoices", 3)
}
