// Package ottlatest runs a Kafka-compatible broker for a test, and makes it fail on demand.
//
//	kafka := ottlatest.Start(t, ottlatest.WithTopics("orders:3"))
//	kafka.LoseResponse(t, "Produce", ottlatest.Times(1))
//	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addrs()...))
//
// It runs the program that OTTLA_BINARY names, or else ottla from the path.
// Whatever takes a [testing.TB] reports errors with Fatal, so call it from that test's goroutine.
package ottlatest

import (
	"fmt"
	"strings"
	"testing"
)

// Broker is a running broker, on free ports and with temporary data.
type Broker struct {
	addresses addresses
}

// Cluster is a set of nodes, whose ids begin with 1. Each node has all rules.
type Cluster struct {
	*Broker
}

// Option configures [Start] and [StartCluster].
type Option func(settings map[string]string)

const topicsKey = "ottla.create.topics"

// WithSetting adds a setting of the broker, such as "num.partitions".
func WithSetting(key string, value any) Option {
	if key == topicsKey {
		return WithTopics(fmt.Sprint(value))
	}
	return func(settings map[string]string) { settings[key] = fmt.Sprint(value) }
}

// WithTopics adds topics that exist from the start, such as "payments", or "orders:3" with three partitions.
func WithTopics(topics ...string) Option {
	return func(settings map[string]string) { settings[topicsKey] += strings.Join(topics, ",") + "," }
}

// WithSchemaRegistry serves a schema registry at [Broker.SchemaRegistryURL].
func WithSchemaRegistry() Option {
	return WithSetting("ottla.schema.registry.listener", "127.0.0.1:0")
}

// Start returns when clients can connect. The broker ends with the test and its subtests.
func Start(t testing.TB, options ...Option) *Broker {
	t.Helper()
	return start(t, nil, options)
}

// StartCluster is like [Start]. Topics have up to three replicas by default.
func StartCluster(t testing.TB, nodes int, options ...Option) *Cluster {
	t.Helper()
	return &Cluster{start(t, []string{"cluster", fmt.Sprint("--nodes=", nodes)}, options)}
}

func start(t testing.TB, subcommand []string, options []Option) *Broker {
	t.Helper()
	settings := map[string]string{"ottla.faults.enable": "true", "group.initial.rebalance.delay.ms": "0"}
	for _, option := range options {
		option(settings)
	}
	started, stop, err := run(subcommand, settings, startTimeout)
	if err != nil {
		t.Fatalf("ottla did not start: %v", err)
	}
	t.Cleanup(stop)
	for _, warning := range started.Warnings {
		t.Log("ottla: " + warning)
	}
	return &Broker{started}
}

// Addrs returns HOST:PORT of each node, as franz-go, Sarama and kafka-go take them.
func (b *Broker) Addrs() []string { return strings.Split(b.BootstrapServers(), ",") }

// BootstrapServers returns the value for bootstrap.servers.
func (b *Broker) BootstrapServers() string { return b.addresses.BootstrapServers }

// SchemaRegistryURL needs [WithSchemaRegistry]. In a cluster, it returns the URL of node 1.
func (b *Broker) SchemaRegistryURL(t testing.TB) string {
	t.Helper()
	if b.addresses.SchemaRegistry == "" {
		t.Fatalf("the schema registry is off: start ottla with WithSchemaRegistry()")
	}
	return b.addresses.SchemaRegistry
}

// URL returns the address of the JSON API, for ottla faults --url.
func (b *Broker) URL() string { return "http://" + b.addresses.Control }
