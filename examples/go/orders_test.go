package shop

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"ottla/ottlatest"
)

func TestAnOrderIsStoredOnce(t *testing.T) {
	kafka := ottlatest.Start(t, ottlatest.WithTopics("orders:3"))
	rule := kafka.LoseResponse(t, "Produce", ottlatest.Times(1))
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	record, err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("book")}).First()
	if err != nil || record.Offset != 0 || rule.Hits(t) != 1 {
		t.Fatalf("error %v, offset %d, hits %d", err, record.Offset, rule.Hits(t))
	}
}
