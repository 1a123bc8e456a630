package main

import (
	"context"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"
)

func withKafkaGo(j job) error {
	if j.mechanism == "OAUTHBEARER" {
		return lacks("no OAUTHBEARER")
	}
	mechanism := map[string]sasl.Mechanism{
		"PLAIN":         plain.Mechanism{Username: j.user, Password: j.password},
		"SCRAM-SHA-256": must(scram.Mechanism(scram.SHA256, j.user, j.password)),
		"SCRAM-SHA-512": must(scram.Mechanism(scram.SHA512, j.user, j.password)),
	}[j.mechanism]
	ctx := context.Background()
	if j.action == "produce" {
		var offset int64
		transport := &kafka.Transport{TLS: j.tlsConfig(), SASL: mechanism}
		defer transport.CloseIdleConnections()
		writer := &kafka.Writer{Addr: kafka.TCP(j.address), Topic: j.topic, Transport: transport, RequiredAcks: kafka.RequireAll, BatchSize: 1,
			Completion: func(messages []kafka.Message, _ error) { offset = messages[0].Offset }}
		defer writer.Close()
		return j.repeat(func() (any, error) {
			err := writer.WriteMessages(ctx, kafka.Message{Value: j.value})
			return offset, err
		})
	}
	dialer := &kafka.Dialer{TLS: j.tlsConfig(), SASLMechanism: mechanism}
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: []string{j.address}, Topic: j.topic, GroupID: j.group, Dialer: dialer, MaxWait: time.Second})
	defer reader.Close()
	return j.repeat(func() (any, error) {
		message, err := reader.FetchMessage(ctx)
		return string(message.Value), err
	})
}
