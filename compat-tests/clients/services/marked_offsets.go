package main

import (
	"context"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/IBM/sarama"
)

type billing struct{ producer sarama.SyncProducer }

func (billing) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (billing) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (b billing) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		if _, ok := parseOrder(record.Value); ok {
			invoice := &sarama.ProducerMessage{Topic: "invoices", Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(record.Value)}
			_, _, err := b.producer.SendMessage(invoice)
			check(err)
		}
		session.MarkMessage(record, "")
	}
	return nil
}

// markOffsets commits automatically, but only the orders whose invoices are stored. It is correct if it starts at the oldest offset.
// With Sarama's default, the newest, the bug is that it skips orders if it dies before its first commit.
func markOffsets(initial int64) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = initial
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer([]string{broker}, config)
	check(err)
	group, err := sarama.NewConsumerGroup([]string{broker}, "billing", config)
	check(err)
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	for running.Err() == nil {
		if err := group.Consume(running, []string{"orders"}, billing{producer}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
	check(group.Close())
}
