package shop

import (
	"log"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"ottla/ottlatest"
)

var shared *ottlatest.Broker

func TestMain(m *testing.M) {
	var err error
	if shared, err = ottlatest.New(ottlatest.WithTopics("payments")); err != nil {
		log.Fatal(err)
	}
	defer shared.Close()
	m.Run()
}

func TestAPaymentIsStored(t *testing.T) {
	shared.Attach(t)
	client, err := kgo.NewClient(kgo.SeedBrokers(shared.Addrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "payments", Value: []byte("10 EUR")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}
