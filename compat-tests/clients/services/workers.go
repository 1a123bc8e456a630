package main

import (
	"context"
	"hash/crc32"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// work hands the orders of each poll to a pool of workers, and is correct if it waits for them all and keeps a key with one worker.
// Without waitsForAll, the bug is that each worker commits its own order, and thus the earlier ones that are still in other workers.
// Without keepsKeys, the results of a key overtake each other.
func work(waitsForAll, keepsKeys bool) {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.AllowAutoTopicCreation(), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	check(err)
	var committing sync.Mutex
	committed := map[int32]int64{}
	for {
		records := client.PollFetches(context.Background()).Records()
		queues := map[uint32][]int{}
		for index, record := range records {
			worker := uint32(index)
			if keepsKeys {
				worker = crc32.ChecksumIEEE(record.Key) % 8
			}
			queues[worker] = append(queues[worker], index)
		}
		var pool sync.WaitGroup
		for _, queue := range queues {
			pool.Go(func() {
				for _, index := range queue {
					record := records[index]
					if _, ok := parseOrder(record.Value); ok {
						// The earlier orders of a poll take longer.
						time.Sleep(time.Duration(len(records)-1-index) * 40 * time.Millisecond)
						check(client.ProduceSync(context.Background(), &kgo.Record{Topic: "invoices", Key: record.Key, Value: record.Value}).FirstErr())
					}
					committing.Lock()
					if !waitsForAll && record.Offset >= committed[record.Partition] {
						committed[record.Partition] = record.Offset
						check(client.CommitRecords(context.Background(), record))
					}
					committing.Unlock()
				}
			})
		}
		pool.Wait()
		if waitsForAll {
			check(client.CommitRecords(context.Background(), records...))
		}
		client.AllowRebalance()
	}
}
