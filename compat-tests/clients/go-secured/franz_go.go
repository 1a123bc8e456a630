package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func withFranzGo(j job) error {
	options := []kgo.Opt{kgo.SeedBrokers(j.address), kgo.DialTLSConfig(j.tlsConfig())}
	if j.mechanism != "" {
		options = append(options, kgo.SASL(map[string]sasl.Mechanism{
			"PLAIN":         plain.Auth{User: j.user, Pass: j.password}.AsMechanism(),
			"SCRAM-SHA-256": scram.Auth{User: j.user, Pass: j.password}.AsSha256Mechanism(),
			"SCRAM-SHA-512": scram.Auth{User: j.user, Pass: j.password}.AsSha512Mechanism(),
			"OAUTHBEARER":   oauth.Auth{Token: j.token}.AsMechanism(),
		}[j.mechanism]))
	}
	if j.action == "consume" {
		options = append(options, kgo.ConsumeTopics(j.topic), kgo.ConsumerGroup(j.group), kgo.FetchMaxWait(100*time.Millisecond))
	}
	client, ctx := must(kgo.NewClient(options...)), context.Background()
	defer client.Close()
	// A producer would try to log in without end.
	if err := client.Ping(ctx); err != nil {
		return err
	}
	return j.repeat(func() (any, error) {
		if j.action == "produce" {
			record := &kgo.Record{Topic: j.topic, Value: j.value}
			err := client.ProduceSync(ctx, record).FirstErr()
			return record.Offset, err
		}
		for {
			fetches := client.PollRecords(ctx, 1)
			if err := fetches.Err(); err != nil {
				return nil, err
			}
			if records := fetches.Records(); len(records) > 0 {
				return string(records[0].Value), nil
			}
		}
	})
}
