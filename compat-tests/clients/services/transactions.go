package main

import (
	"context"
	"os"

	"github.com/IBM/sarama"
)

type transactional struct {
	producer    sarama.SyncProducer
	turn        chan struct{}
	namesMember bool
}

func (transactional) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (transactional) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (t transactional) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		t.turn <- struct{}{}
		check(t.producer.BeginTxn())
		if _, ok := parseOrder(record.Value); ok {
			_, _, err := t.producer.SendMessage(&sarama.ProducerMessage{Topic: "invoices", Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(record.Value)})
			check(err)
		}
		if t.namesMember {
			check(t.producer.AddMessageToTxnWithGroupMetadata(record, sarama.NewConsumerGroupMetadataFromSession(session, "billing", nil), nil))
		} else {
			check(t.producer.AddMessageToTxn(record, "billing", nil))
		}
		check(t.producer.CommitTxn())
		<-t.turn
	}
	return nil
}

// transact writes each invoice and its order's offset in one transaction, and exits after any error. It is correct if the offset names
// its member. Otherwise the bug is that the broker cannot refuse the transactions of a zombie.
func transact(namesMember bool, isolation sarama.IsolationLevel) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.IsolationLevel = isolation
	config.Net.MaxOpenRequests = 1
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Idempotent = true
	config.Producer.Return.Successes = true
	config.Producer.Transaction.ID = "billing-" + os.Getenv("OTTLA_INSTANCE")
	producer, err := sarama.NewSyncProducer([]string{broker}, config)
	check(err)
	group, err := sarama.NewConsumerGroup([]string{broker}, "billing", config)
	check(err)
	handler := transactional{producer, make(chan struct{}, 1), namesMember}
	for {
		check(group.Consume(context.Background(), []string{"orders"}, handler))
	}
}
