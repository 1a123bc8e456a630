package shop

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"ottla/ottlatest"
)

func TestAnOrderIsBilled(t *testing.T) {
	kafka := ottlatest.Start(t, ottlatest.WithTopics("orders:3", "invoices"))
	client := startBilling(t, kafka.Addrs())
	kafka.WaitForAssignment(t, "billing")
	client.Produce(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("book")}, nil)
	invoices := kafka.Records(t, "invoices", ottlatest.WaitCount(1))
	if invoices[0].Value != "book" {
		t.Fatalf("got %+v", invoices)
	}
	kafka.WaitForCommit(t, "billing")
}

// startBilling stands for your application: it writes an invoice for each new order.
func startBilling(t *testing.T, brokers []string) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	ctx := t.Context()
	go func() {
		for ctx.Err() == nil {
			for _, order := range client.PollFetches(ctx).Records() {
				if client.ProduceSync(ctx, &kgo.Record{Topic: "invoices", Value: order.Value}).FirstErr() != nil {
					return
				}
				if client.CommitRecords(ctx, order) != nil {
					return
				}
			}
		}
	}()
	return client
}
