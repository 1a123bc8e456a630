// The operations in transactions, as in ../exactly_once.py.
package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

func (c *client) transactional(id string) *kgo.Client {
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.address), kgo.TransactionalID(id), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(err)
	return producer
}

// isolated returns what a reader of that isolation level gets, and where the topic ends for it.
func (c *client) isolated(ctx context.Context, topic, name string) string {
	level, listed := kgo.ReadUncommitted(), func() (kadm.ListedOffsets, error) { return c.admin.ListEndOffsets(ctx, topic) }
	if name == "read_committed" {
		level, listed = kgo.ReadCommitted(), func() (kadm.ListedOffsets, error) { return c.admin.ListCommittedOffsets(ctx, topic) }
	}
	end := offsetOf(listed())
	reader, err := kgo.NewClient(kgo.SeedBrokers(c.address), kgo.FetchIsolationLevel(level), kgo.KeepControlRecords(),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	must(err)
	defer reader.Close()
	var seen []string
	for next := int64(0); next < end; {
		fetched := reader.PollFetches(ctx)
		must(fetched.Err())
		for _, record := range fetched.Records() {
			if next = record.Offset + 1; !record.Attrs.IsControl() {
				seen = append(seen, fmt.Sprintf("%d:%s", record.Offset, record.Value))
			}
		}
	}
	return fmt.Sprintf("%s: %s end %d", name, strings.Join(seen, " "), end)
}

func (c *client) transactionsOutcome(ctx context.Context) string {
	c.create(ctx, "outcome", 1)
	producer := c.transactional("outcome")
	defer producer.Close()
	for _, value := range []string{"committed", "aborted", "committed too", "open"} {
		must(producer.BeginTransaction())
		must(producer.ProduceSync(ctx, records("outcome", 0, [][]byte{[]byte(value)})...).FirstErr())
		if value != "open" {
			must(producer.EndTransaction(ctx, kgo.TransactionEndTry(value != "aborted")))
		}
	}
	seen := c.isolated(ctx, "outcome", "read_committed") + ", " + c.isolated(ctx, "outcome", "read_uncommitted")
	must(producer.EndTransaction(ctx, kgo.TryAbort))
	return seen
}

func (c *client) transactionsOffsets(ctx context.Context) string {
	source, target := "copy.input", "copy.output"
	c.fill(ctx, source, 1, 10)
	c.create(ctx, target, 1)
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(c.address), kgo.TransactionalID("copy"), kgo.ConsumerGroup("copy"), kgo.ConsumeTopics(source),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(err)
	defer session.Close()
	var committed []string
	for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		must(session.Begin())
		for copied := 0; copied < 5; {
			fetched := session.PollRecords(ctx, 5-copied)
			must(fetched.Err())
			for _, record := range fetched.Records() {
				must(session.ProduceSync(ctx, records(target, 0, [][]byte{fmt.Appendf(nil, "copy of %d", record.Offset)})...).FirstErr())
				copied++
			}
		}
		ended, err := session.End(ctx, commit)
		must(err)
		expect("committed", ended, commit)
		offsets := c.committed(ctx, "copy")
		// The admin client does not wait for the markers of a commit, which follow its response.
		for commit == kgo.TryCommit && offsets == "[]" {
			offsets = c.committed(ctx, "copy")
		}
		committed = append(committed, offsets)
	}
	return fmt.Sprintf("offset after a commit %s, after an abort %s, %s", committed[0], committed[1], c.isolated(ctx, target, "read_committed"))
}

func (c *client) transactionsFencing(ctx context.Context) string {
	c.create(ctx, "fencing", 1)
	write := func(producer *kgo.Client, value string) {
		must(producer.BeginTransaction())
		must(producer.ProduceSync(ctx, records("fencing", 0, [][]byte{[]byte(value)})...).FirstErr())
	}
	first, second := c.transactional("fencing"), c.transactional("fencing")
	defer first.Close()
	defer second.Close()
	write(first, "first")
	write(second, "second")
	refused := refusal(first.EndTransaction(ctx, kgo.TryCommit))
	must(second.EndTransaction(ctx, kgo.TryCommit))
	return fmt.Sprintf("the first gets %s, %s", refused, c.isolated(ctx, "fencing", "read_committed"))
}
