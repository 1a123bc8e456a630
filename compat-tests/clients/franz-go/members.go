package main

// The group columns. rig/group_columns.py describes the input and the output.

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var errLacking = errors.New("its assignors are fixed")

type servedMember struct {
	client *kgo.Client
	polled []*kgo.Record
	// The client's callbacks write what follows.
	lock     sync.Mutex
	assigned map[string]bool
	failure  error
}

func serveMembers() {
	members := map[string]*servedMember{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		f := strings.Split(lines.Text(), "\t")
		if f[0] == "join" {
			members[f[1]] = &servedMember{assigned: map[string]bool{}}
		}
		switch words, err := members[f[1]].run(f[0], f[2:]); err {
		case nil:
			fmt.Printf("ok\t%s\n", strings.Join(words, " "))
		case errLacking:
			fmt.Printf("skip\t%s\n", err)
		default:
			fmt.Printf("error\t%s\n", strings.Join(strings.Fields(err.Error()), " "))
		}
	}
}

func (m *servedMember) run(command string, f []string) (words []string, err error) {
	switch command {
	case "join":
		err = m.join(f[0], f[1], f[2], f[3], f[4], f[5], f[6])
	case "poll":
		return m.poll()
	case "assignment":
		m.lock.Lock()
		defer m.lock.Unlock()
		for partition, is := range m.assigned {
			if is {
				words = append(words, partition)
			}
		}
	case "commit":
		err = m.client.CommitUncommittedOffsets(context.Background())
	case "acknowledge":
		types := map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew}
		for at, name := range f {
			m.polled[at].Ack(types[name])
		}
		err = m.client.FlushAcks(context.Background())
		m.lock.Lock()
		defer m.lock.Unlock()
		err = errors.Join(err, m.failure)
	default:
		m.client.Close()
	}
	return words, err
}

func (m *servedMember) join(protocol, address, group, topic, pattern, instance, assignor string) (err error) {
	options := []kgo.Opt{kgo.SeedBrokers(address), kgo.ConsumeTopics(topic + pattern), kgo.FetchMaxWait(100 * time.Millisecond)}
	if protocol == "share" {
		options = append(options, kgo.ShareGroup(group), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			m.lock.Lock()
			defer m.lock.Unlock()
			m.failure = errors.Join(m.failure, results.Error())
		}))
	} else {
		balancer, known := map[string]kgo.GroupBalancer{"": kgo.CooperativeStickyBalancer(), "range": kgo.RangeBalancer()}[assignor]
		if !known {
			return errLacking
		}
		options = append(options, kgo.ConsumerGroup(group), kgo.Balancers(balancer), kgo.DisableAutoCommit(), kgo.HeartbeatInterval(200*time.Millisecond),
			kgo.OnPartitionsAssigned(m.mark(true)), kgo.OnPartitionsRevoked(m.mark(false)), kgo.OnPartitionsLost(m.mark(false)))
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	if pattern != "" {
		options = append(options, kgo.ConsumeRegex())
	}
	if instance != "" {
		options = append(options, kgo.InstanceID(instance))
	}
	m.client, err = kgo.NewClient(options...)
	return err
}

func (m *servedMember) mark(assigned bool) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		m.lock.Lock()
		defer m.lock.Unlock()
		for topic, partitions := range topics {
			for _, partition := range partitions {
				m.assigned[fmt.Sprintf("%s:%d", topic, partition)] = assigned
			}
		}
	}
}

func (m *servedMember) poll() (words []string, err error) {
	limited, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	fetches := m.client.PollFetches(limited)
	if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	m.polled = fetches.Records()
	for _, record := range m.polled {
		words = append(words, fmt.Sprintf("%s:%d:%d:%d", record.Topic, record.Partition, record.Offset, record.DeliveryCount()))
	}
	return words, nil
}
