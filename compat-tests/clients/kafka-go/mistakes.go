package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
)

// firstApplication prints all errors. rig/first_applications.py describes the input and the output.
func firstApplication(action, address, topic string, words []string) error {
	settings := map[string]string{}
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		settings[key] = value
	}
	secure, login := security(settings)
	transport := &kafka.Transport{TLS: secure, SASL: login}
	ctx := context.Background()
	switch action {
	case "create":
		wanted := kafka.TopicConfig{Topic: topic, NumPartitions: 1, ReplicationFactor: max(1, number(os.Getenv("REPLICAS")))}
		admin := &kafka.Client{Addr: kafka.TCP(address), Transport: transport}
		response, err := admin.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{wanted}})
		if err != nil {
			return err
		}
		return response.Errors[topic]
	case "consume":
		return consumeOne(ctx, kafka.NewReader(kafka.ReaderConfig{
			Brokers: []string{address}, Topic: topic, GroupID: settings["group.id"], ErrorLogger: log.Default(),
			Dialer:         &kafka.Dialer{TLS: secure, SASLMechanism: login},
			SessionTimeout: time.Duration(number(settings["session.timeout.ms"])) * time.Millisecond}))
	}
	writer := &kafka.Writer{Addr: kafka.TCP(address), Topic: topic, Transport: transport, RequiredAcks: kafka.RequireAll,
		BatchBytes: int64(number(settings["BatchBytes"])), AllowAutoTopicCreation: settings["AllowAutoTopicCreation"] == "true"}
	record := kafka.Message{Value: make([]byte, max(4, number(os.Getenv("SIZE"))))}
	if key := os.Getenv("KEY"); key != "" {
		record.Key = []byte(key)
	}
	if timestamp := number(os.Getenv("TIMESTAMP")); timestamp != 0 {
		record.Time = time.UnixMilli(int64(timestamp))
	}
	return writer.WriteMessages(ctx, record)
}

func consumeOne(ctx context.Context, reader *kafka.Reader) error {
	record, err := reader.FetchMessage(ctx)
	if err != nil {
		return err
	}
	fmt.Println("record")
	if _, err := io.ReadAll(os.Stdin); err != nil {
		return err
	}
	return reader.CommitMessages(ctx, record)
}

func security(settings map[string]string) (secure *tls.Config, login sasl.Mechanism) {
	if strings.HasSuffix(settings["security.protocol"], "SSL") {
		secure = &tls.Config{}
		if authority, err := os.ReadFile(settings["ssl.ca.location"]); err == nil {
			secure.RootCAs = x509.NewCertPool()
			secure.RootCAs.AppendCertsFromPEM(authority)
		}
	}
	if strings.HasPrefix(settings["security.protocol"], "SASL") {
		login = plain.Mechanism{Username: settings["sasl.username"], Password: settings["sasl.password"]}
	}
	return secure, login
}

// number is 0 for an empty text, and kafka-go takes 0 for its default.
func number(text string) int {
	value, _ := strconv.Atoi(text)
	return value
}
