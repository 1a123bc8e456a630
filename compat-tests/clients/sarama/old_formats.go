// The operations of versions before 0.11, which use the message formats 0 and 1.
package main

import (
	"fmt"

	"github.com/IBM/sarama"
)

func (c *client) hasOldFormat() bool {
	return !c.version.IsAtLeast(sarama.V0_11_0_0)
}

// withBatches returns a client that uses format 2. For old versions, it prepares what they cannot: topics, headers, transactions.
func (c *client) withBatches() *client {
	if !c.hasOldFormat() {
		return c
	}
	return &client{address: c.address, version: sarama.V2_1_0_0, admin: c.admin}
}

// inOldFormat returns what an old version runs for an operation.
func (c *client) inOldFormat(name string, usual func() string) func() string {
	hasGroups := c.version.IsAtLeast(sarama.V0_10_2_0)
	switch name {
	case "acks", "none", "gzip", "snappy", "lz4", "seek":
		return usual
	case "connect":
		return c.listBrokers
	case "records":
		return func() string { return usual() + "; " + c.readBatches() }
	case "transactions-outcome":
		return c.readTransactions
	case "group-consume":
		if !hasGroups {
			return c.commitWithoutGroup
		}
		return usual
	case "group-rebalance":
		if hasGroups {
			return usual
		}
	}
	return func() string { panic(skip("not in this version")) }
}

func (c *client) listBrokers() string {
	connection, err := sarama.NewClient([]string{c.address}, c.config())
	must(err)
	defer connection.Close()
	return fmt.Sprintf("%d node", len(connection.Brokers()))
}

// readBatches reads records with headers that a newer client has written, from the middle of a batch.
func (c *client) readBatches() string {
	for _, codec := range []string{"none", "gzip", "snappy"} {
		topic, sent := "batches."+codec, values(codec, 100)
		c.create(topic, 1)
		made := messages(topic, 0, sent)
		for _, message := range made {
			message.Headers = []sarama.RecordHeader{{Key: []byte("a"), Value: []byte("1")}}
		}
		must(c.withBatches().produce(made, func(config *sarama.Config) { config.Producer.Compression = codecs[codec] }))
		seen := c.read(topic, 0, 30, 70)
		expect("read", valuesOf(seen), sent[30:])
		expect("last offset", seen[69].Offset, 99)
	}
	return "read batches of a newer client"
}

// readTransactions reads what a newer client has written in transactions. An old one sees no markers, and aborted records, too.
func (c *client) readTransactions() string {
	c.create("outcome", 1)
	producer := c.withBatches().transactional("outcome")
	defer producer.Close()
	for _, value := range []string{"committed", "aborted", "committed too"} {
		must(producer.BeginTxn())
		write(producer, "outcome", value)
		if value == "aborted" {
			must(producer.AbortTxn())
		} else {
			must(producer.CommitTxn())
		}
	}
	return c.isolated("outcome", sarama.ReadUncommitted, "committed too")
}

// commitWithoutGroup commits an offset and fetches it, as consumers did before brokers assigned partitions.
func (c *client) commitWithoutGroup() string {
	topic := "group.consume"
	c.fill(topic, 1, 100)
	connection, err := sarama.NewClient([]string{c.address}, c.config())
	must(err)
	defer connection.Close()
	var seen []string
	for _, next := range []int64{40, 100} {
		manager, err := sarama.NewOffsetManagerFromClient("consume", connection)
		must(err)
		// The coordinator of the first group needs a moment to load.
		var partition sarama.PartitionOffsetManager
		until(func() bool {
			partition, err = manager.ManagePartition(topic, 0)
			return err == nil
		}, func() string { return err.Error() })
		offset, note := partition.NextOffset()
		seen = append(seen, fmt.Sprintf("%d %q reads %d", offset, note, c.read(topic, 0, offset, 1)[0].Offset))
		partition.MarkOffset(next, "a note")
		manager.Commit()
		must(manager.Close())
	}
	return fmt.Sprintf("resumed at %v, committed %s", seen, c.committed("consume", map[string][]int32{topic: {0}}))
}
