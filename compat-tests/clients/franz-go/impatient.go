package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// produceImpatiently does what impatient_producer.py does.
func produceImpatiently(addresses, topic string) {
	producer, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(addresses, ",")...), kgo.TransactionalID(topic),
		kgo.DefaultProduceTopic(topic), kgo.ProduceRequestTimeout(500*time.Millisecond), kgo.RecordDeliveryTimeout(4*time.Second))
	must(err)
	must(producer.BeginTransaction())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := followCommand(producer, strings.Fields(lines.Text())); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println("ok")
		}
	}
}

func followCommand(producer *kgo.Client, words []string) error {
	ctx := context.Background()
	if words[0] == "write" {
		var records []*kgo.Record
		for _, value := range words[1:] {
			records = append(records, kgo.StringRecord(value))
		}
		// franz-go does not give up a batch that may have been stored, so the application has to.
		done := make(chan error, 1)
		go func() { done <- producer.ProduceSync(ctx, records...).FirstErr() }()
		select {
		case err := <-done:
			return err
		case <-time.After(6 * time.Second):
			return context.DeadlineExceeded
		}
	}
	if words[0] == "abort" {
		must(producer.AbortBufferedRecords(ctx))
	}
	if err := producer.EndTransaction(ctx, words[0] == "commit"); err != nil {
		return err
	}
	return producer.BeginTransaction()
}
