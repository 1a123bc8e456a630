// Package ottlatest runs a Kafka-compatible broker for a test, and makes it fail on demand.
//
//	kafka := ottlatest.Start(t, ottlatest.WithTopics("orders:3"))
//	kafka.LoseResponse(t, "Produce", ottlatest.Times(1))
//	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addrs()...))
//
// A test that fails logs what the broker saw. For one broker in all tests of a package, see [New].
//
// It runs the program that OTTLA_BINARY names, or else that of its own release, which it downloads once.
// A copy of the sources that is not a release runs ottla from the path.
// Whatever takes a [testing.TB] reports errors with Fatal, so call it from that test's goroutine.
package ottlatest

import (
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// Broker is a running broker, on free ports and with temporary data.
type Broker struct {
	*process
	scheme      string // of its HTTP listeners, with "://"
	credentials atomic.Pointer[Credentials]
	window      atomic.Pointer[window] // of the next test
	attached    sync.Map               // the *attachment of each test by its name, because a testing.TB may be no valid key
}

// Cluster is a set of nodes, whose ids begin with 1. Each node has all rules.
type Cluster struct {
	*Broker
}

// Option configures a broker or a cluster.
type Option func(settings map[string]string)

const (
	topicsKey = "ottla.create.topics"
	devKey    = "ottla.dev.enable"
	delayKey  = "group.initial.rebalance.delay.ms"
)

// These are kept among the settings, because an Option can change nothing else.
const (
	portFlag    = "--localhost-port"
	seedFlag    = "--seed"
	saslSSLFlag = "--sasl-ssl"
)

// WithSetting adds a setting of the broker, such as "num.partitions".
func WithSetting(key string, value any) Option {
	if key == topicsKey {
		return WithTopics(fmt.Sprint(value))
	}
	return func(settings map[string]string) { settings[key] = fmt.Sprint(value) }
}

// WithTopics adds topics that exist from the start, such as "payments", or "orders:3" with three partitions.
func WithTopics(topics ...string) Option {
	// After a single comma, a topic named "delete" could continue a cleanup policy.
	return func(settings map[string]string) { settings[topicsKey] += strings.Join(topics, ",,") + ",," }
}

// WithSchemaRegistry serves a schema registry at [Broker.SchemaRegistryURL].
func WithSchemaRegistry() Option {
	return WithSetting("ottla.schema.registry.listener", "127.0.0.1:0")
}

// WithDev shortens Kafka's timers, as ottla --dev does. Settings take precedence.
func WithDev() Option { return WithSetting(devKey, true) }

// WithSeed starts with the topics, schemas and records of a folder, as ottla --seed does.
func WithSeed(folder string) Option { return WithSetting(seedFlag, folder) }

// WithPort serves clients at localhost:PORT; in a cluster, node 1 does. All other ports are free ones, as this one is with 0.
// The start fails if it is in use.
func WithPort(port int) Option { return WithSetting(portFlag, port) }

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

// New starts a broker that tests share, as in TestMain. Each test calls [Broker.Attach], and its rules still end with it.
// The broker ends with [Broker.Close], or else with this process.
func New(options ...Option) (*Broker, error) { return launchShared(nil, options) }

// NewCluster is like [New]. Topics have up to three replicas by default.
func NewCluster(nodes int, options ...Option) (*Cluster, error) {
	broker, err := launchShared([]string{"cluster", fmt.Sprint("--nodes=", nodes)}, options)
	if err != nil {
		return nil, err
	}
	return &Cluster{broker}, nil
}

// Close stops all nodes, and removes their data. Further calls do nothing.
func (b *Broker) Close() {
	b.keepReports()
	b.terminate() // The logs stay open for the reports of later tests.
}

func start(t testing.TB, subcommand []string, options []Option) *Broker {
	t.Helper()
	broker, err := launch(subcommand, options)
	if err != nil {
		t.Fatalf("%v", err)
	}
	t.Cleanup(broker.stop)
	broker.Attach(t)
	for _, warning := range broker.addresses.Warnings {
		t.Log("ottla: " + warning)
	}
	return broker
}

func launchShared(subcommand []string, options []Option) (*Broker, error) {
	broker, err := launch(subcommand, options)
	if err == nil && len(broker.addresses.Warnings) > 0 {
		log.Print("ottla: " + strings.Join(broker.addresses.Warnings, "\nottla: "))
	}
	return broker, err
}

func launch(subcommand []string, options []Option) (*Broker, error) {
	settings := map[string]string{"ottla.faults.enable": "true"}
	for _, option := range options {
		option(settings)
	}
	// As an override, this default would take precedence over that of dev mode.
	if _, isSet := settings[delayKey]; !isSet && !isTrue(settings[devKey]) {
		settings[delayKey] = "0"
	}
	for _, flag := range []string{portFlag, seedFlag, saslSSLFlag} {
		if value, isSet := settings[flag]; isSet {
			subcommand = append(subcommand, flag+"="+value)
			delete(settings, flag)
		}
	}
	started, err := run(subcommand, settings, startTimeout)
	if err != nil {
		return nil, fmt.Errorf("ottla did not start: %w", err)
	}
	broker := &Broker{process: started, scheme: "http://"}
	if isTrue(settings["ottla.http.ssl.enable"]) {
		broker.scheme = "https://"
	}
	broker.window.Store(&window{})
	broker.LogIn(Credentials{})
	return broker, nil
}

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// Addrs returns HOST:PORT of each node, as franz-go, Sarama and kafka-go take them.
func (b *Broker) Addrs() []string { return strings.Split(b.BootstrapServers(), ",") }

// BootstrapServers returns the value for bootstrap.servers.
func (b *Broker) BootstrapServers() string { return b.addresses.BootstrapServers }

// SchemaRegistryURL needs [WithSchemaRegistry], or a seed with schemas. In a cluster, it returns the URL of node 1.
func (b *Broker) SchemaRegistryURL(t testing.TB) string {
	t.Helper()
	if b.addresses.SchemaRegistry == "" {
		t.Fatalf("the schema registry is off: start ottla with WithSchemaRegistry()")
	}
	return b.addresses.SchemaRegistry
}

// URL returns the address of the JSON API, for ottla faults --url.
func (b *Broker) URL() string { return b.scheme + b.addresses.Control }
