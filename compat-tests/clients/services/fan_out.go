package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"
)

// fanOut is correct. A small order has no result, and a large one has three, in two topics.
// franz-go commits automatically, but only the records of earlier polls.
func fanOut() {
	client, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumerGroup("routing"), kgo.ConsumeTopics("orders"), kgo.AllowAutoTopicCreation())
	check(err)
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, _ int32, err error) { log.Print(err) })
		var results []*kgo.Record
		for _, record := range fetches.Records() {
			order, ok := parseOrder(record.Value)
			if !ok || order.Cents < 200 {
				continue
			}
			results = append(results, &kgo.Record{Topic: "shipments", Key: record.Key, Value: record.Value})
			if order.Cents >= 700 {
				for _, team := range []string{"fraud", "credit"} {
					results = append(results, &kgo.Record{Topic: "reviews", Value: fmt.Appendf(nil, "%s: please review order %d", team, order.Order)})
				}
			}
		}
		check(client.ProduceSync(context.Background(), results...).FirstErr())
	}
}
