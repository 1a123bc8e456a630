package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitByName commits offset 1 and prints what it reads back. Like code that was written for Kafka 3,
// it builds the requests itself and gives them no topic id.
func commitByName(address, topic string) {
	connection, err := kgo.NewClient(kgo.SeedBrokers(address))
	must(err)
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()

	partition := kmsg.NewOffsetCommitRequestTopicPartition()
	partition.Offset = 1
	commit := kmsg.NewPtrOffsetCommitRequest()
	commit.Group = topic
	commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{partition}}}
	committed, err := commit.RequestWith(ctx, connection)
	must(err)
	must(kerr.ErrorForCode(committed.Topics[0].Partitions[0].ErrorCode))

	fetch := kmsg.NewPtrOffsetFetchRequest()
	fetch.Group = topic
	fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}
	fetched, err := fetch.RequestWith(ctx, connection)
	must(err)
	fmt.Println(fetched.Topics[0].Partitions[0].Offset)
}
