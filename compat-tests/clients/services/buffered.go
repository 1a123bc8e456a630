package main

import (
	"context"
	"log"
	"time"

	"github.com/segmentio/kafka-go"
)

// buffer collects invoices for two seconds before it writes them. The bug is that ReadMessage has already committed their orders.
func buffer() {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{broker}, GroupID: "billing", Topic: "orders"})
	writer := &kafka.Writer{Addr: kafka.TCP(broker), Topic: "invoices", RequiredAcks: kafka.RequireAll, AllowAutoTopicCreation: true, BatchTimeout: time.Millisecond}
	invoices := make(chan kafka.Message, 1000)
	go func() {
		for first := range invoices {
			time.Sleep(2 * time.Second)
			batch := []kafka.Message{first}
			for len(invoices) > 0 {
				batch = append(batch, <-invoices)
			}
			for writer.WriteMessages(context.Background(), batch...) != nil {
				log.Print("Retrying a write")
				time.Sleep(200 * time.Millisecond)
			}
		}
	}()
	for {
		record, err := reader.ReadMessage(context.Background())
		check(err)
		if _, ok := parseOrder(record.Value); ok {
			invoices <- kafka.Message{Key: record.Key, Value: record.Value}
		}
	}
}
