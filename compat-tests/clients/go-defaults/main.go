// Clients of Go with their default timers. rig/default_clients.py describes the input and the output.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

var clients = map[string]func(ctx context.Context, brokers []string, name string){
	"franz-go": consumeWithFranz,
	"kafka-go": consumeWithKafkaGo,
	"sarama":   consumeWithSarama,
}

func main() {
	brokers := strings.Split(os.Args[2], ",")
	name := os.Args[3]
	if os.Args[1] == "first-write" {
		writer := kafka.Writer{Addr: kafka.TCP(brokers...), Topic: name, AllowAutoTopicCreation: true, BatchSize: 1, RequiredAcks: kafka.RequireAll}
		fmt.Println(writer.WriteMessages(context.Background(), kafka.Message{Value: []byte("first")}))
		return
	}
	fmt.Println("ready")
	_, err := fmt.Scanln(new(int))
	must(err)
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	clients[os.Args[1]](ctx, brokers, name)
	fmt.Println("closed")
}

func handle(partition int, value []byte, commit func() error) {
	fmt.Println(partition)
	if string(value) != "record" {
		fmt.Println(string(value))
	}
	if string(value) != "breakpoint" {
		return
	}
	if os.Getenv("SKIP_BREAKPOINT") == "" {
		must(os.Setenv("SKIP_BREAKPOINT", "1"))
		// Another thread can get the signal, and this one would run on for a moment.
		resumed := make(chan os.Signal, 1)
		signal.Notify(resumed, syscall.SIGCONT)
		must(syscall.Kill(os.Getpid(), syscall.SIGSTOP))
		<-resumed
	}
	if err := commit(); err != nil {
		fmt.Println(err)
	} else {
		fmt.Println("committed")
	}
}

func consumeWithFranz(ctx context.Context, brokers []string, name string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name))
	must(err)
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			handle(int(record.Partition), record.Value, func() error { return client.CommitRecords(ctx, record) })
		})
	}
	client.Close()
}

func consumeWithKafkaGo(ctx context.Context, brokers []string, name string) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, GroupID: name, Topic: name})
	for ctx.Err() == nil {
		if message, err := reader.FetchMessage(ctx); err == nil {
			handle(message.Partition, message.Value, func() error { return reader.CommitMessages(ctx, message) })
		}
	}
	must(reader.Close())
}

func consumeWithSarama(ctx context.Context, brokers []string, name string) {
	group, err := sarama.NewConsumerGroup(brokers, name, sarama.NewConfig())
	must(err)
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{name}, printer{}); err != nil {
			log.Print(err)
		}
	}
	must(group.Close())
}

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		handle(int(message.Partition), message.Value, func() error {
			session.MarkMessage(message, "")
			session.Commit()
			return session.Context().Err()
		})
	}
	return nil
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
