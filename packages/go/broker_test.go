//go:build unix || windows

package ottlatest

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
)

func equal(t testing.TB, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// fatalRecorder keeps the message of Fatalf instead of failing the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (r *fatalRecorder) Fatalf(format string, arguments ...any) {
	r.message = fmt.Sprintf(format, arguments...)
	runtime.Goexit()
}

func (r *fatalRecorder) Errorf(format string, arguments ...any) {
	r.message = fmt.Sprintf(format, arguments...)
}

func failsWith(t testing.TB, text string, call func(testing.TB)) {
	t.Helper()
	recorder := &fatalRecorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		call(recorder)
	}()
	<-done
	if !strings.Contains(recorder.message, text) {
		t.Errorf("%q is not in %q", text, recorder.message)
	}
}

// produce uses Ottla's own producer, so that the module has no dependencies.
func produce(t *testing.T, broker *Broker) {
	t.Helper()
	cmd := exec.Command(binary(), "console-producer", "--bootstrap-server", broker.BootstrapServers(), "--topic", "orders")
	cmd.Stdin = strings.NewReader("book\n")
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
}

func TestRulesFireAndRequestsAreListed(t *testing.T) {
	broker := Start(t, WithTopics("orders"))
	runtime.GC() // It must not close the broker's input.
	once := []Scope{Topic("orders"), Partition(0), ClientID("console-producer"), OnNode(1), Skip(0), Times(1), Probability(1, 1<<63)}
	rules := []*Rule{broker.Disconnect(t, "Produce", once...), broker.LoseResponse(t, "Produce", once...), broker.Fail(t, "Produce", "NOT_ENOUGH_REPLICAS", once...)}
	failsWith(t, "has not fired", func(t testing.TB) { rules[0].Wait(t, 1, 0) })
	produce(t, broker)
	rules = append(rules, broker.FailAfter(t, "Produce", "REQUEST_TIMED_OUT", once...), broker.Delay(t, "Produce", time.Millisecond, once...))
	produce(t, broker)
	outcomes := map[int]string{}
	for _, request := range broker.Requests(t) {
		outcomes[request.Rule] = fmt.Sprint(request.ClientID, " ", request.Responded, " ", request.Error)
	}
	for index, want := range []string{"false ", "false ", "true NOT_ENOUGH_REPLICAS", "true REQUEST_TIMED_OUT", "true "} {
		equal(t, outcomes[rules[index].ID], "console-producer "+want)
		rules[index].Wait(t, 1, 0)
		rules[index].Remove(t)
		equal(t, rules[index].Hits(t), 1)
	}
	broker.ClearRequests(t)
	equal(t, len(broker.Requests(t)), 0)
}

func TestDevModeAndAFixedPort(t *testing.T) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	equal(t, err, nil)
	port := free.Addr().(*net.TCPAddr).Port
	equal(t, free.Close(), nil)
	hasDelay := func(broker *Broker, delay string) {
		t.Helper()
		defer broker.Close()
		output, err := exec.Command(binary(), "configs", "--bootstrap-server", fmt.Sprint("localhost:", port), "--describe", "--all", "--broker", "1").Output()
		equal(t, err, nil)
		_, rest, _ := strings.Cut(string(output), " "+delayKey+"=")
		equal(t, strings.Fields(rest)[0], delay)
	}
	hasDelay(Start(t, WithPort(port), WithDev()), "50")
	hasDelay(Start(t, WithPort(port), WithSetting(delayKey, 7), WithDev()), "7")
	if runtime.GOOS != "windows" {
		hasDelay(StartCluster(t, 1, WithPort(port)).Broker, "0")
	}
}

func TestRulesAndBrokersEndWithTheirTest(t *testing.T) {
	leavesNothing(t)
	var broker *Broker
	t.Run("broker", func(t *testing.T) {
		broker = Start(t)
		t.Run("rule", func(t *testing.T) {
			broker.Disconnect(t, "TxnOffsetCommit", Group("readers"), TransactionalID("bank"), Optional())
		})
		var listed struct{ Rules []any }
		broker.mustCall(t, "GET", "rules", nil, &listed)
		equal(t, listed.Rules, []any{})
		rule := broker.Disconnect(t, "Fetch", Optional())
		broker.Reset(t)
		failsWith(t, "404", func(t testing.TB) { rule.Hits(t) })
	})
	equal(t, broker.cmd.ProcessState.ExitCode(), 0)
	equal(t, exists(broker.addresses.Directory), false)
}

func TestARuleThatNeverFiredFailsItsTest(t *testing.T) {
	broker := Start(t, WithTopics("orders"))
	var recorder *fatalRecorder
	t.Run("cleanup", func(t *testing.T) {
		recorder = &fatalRecorder{TB: t}
		broker.Disconnect(recorder, "Produce", Topic("order"))
	})
	equal(t, strings.Contains(recorder.message, `never fired. There is no topic "order"`), true)
	broker.Disconnect(t, "OffsetCommit", Group("biling"))
	failsWith(t, `no group "biling"`, broker.Reset)
}

func TestRefusalsNameTheCause(t *testing.T) {
	broker := Start(t)
	failsWith(t, "Produce", func(t testing.TB) { broker.Disconnect(t, "Prodcue") })
	failsWith(t, "absent", func(t testing.TB) { broker.ExpireMember(t, "absent", "member") })
	for _, action := range []func(testing.TB, string){broker.Rebalance, broker.ExpireMembers, broker.TimeOutTransaction, broker.RunRetention, broker.RunCompaction} {
		failsWith(t, "absent", func(t testing.TB) { action(t, "absent") })
	}
}

func needsCluster(t *testing.T) {
	if isWindows {
		t.Skip("Windows has no clusters")
	}
}

// leavesNothing gives the test a directory for temporary files, which must become empty after it. No single code page of Windows has its name.
func leavesNothing(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "Zoë Ж 李")
	equal(t, os.Mkdir(directory, 0o700), nil)
	t.Setenv("TMPDIR", directory)
	t.Setenv("TMP", directory)
	t.Cleanup(func() {
		for deadline := time.Now().Add(time.Minute); os.Remove(directory) != nil; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(os.ReadDir(directory))
			}
		}
	})
}

func TestAChosenDirectoryStaysAfterAKill(t *testing.T) {
	leavesNothing(t)
	directory := filepath.Join(t.TempDir(), "ottla-chosen")
	broker := Start(t, WithSetting("log.dirs", directory))
	equal(t, broker.cmd.Process.Kill(), nil)
	broker.Close()
	equal(t, exists(filepath.Join(directory, "meta.properties")), true)
}

func TestNodesFailAndReturn(t *testing.T) {
	needsCluster(t)
	cluster := StartCluster(t, 3, WithTopics("orders"), WithSetting("num.partitions", 2))
	equal(t, len(cluster.Addrs()), 3)
	node := cluster.MoveLeader(t, "orders", 1)
	cluster.MoveLeaderTo(t, "orders", 1, node%3+1)
	var states []string
	for _, action := range []func(testing.TB, int){cluster.PauseNode, cluster.ResumeNode, cluster.KillNode, cluster.RestartNode} {
		action(t, node)
		states = append(states, cluster.Nodes(t)[node-1].State)
	}
	equal(t, states, []string{"paused", "running", "stopped", "running"})
}

// logRecorder keeps the messages of Log.
type logRecorder struct {
	testing.TB
	messages []string
}

func (r *logRecorder) Log(arguments ...any) {
	r.messages = append(r.messages, fmt.Sprint(arguments...))
}

func TestAMistypedSettingIsRefusedAndAForeignOneIsLogged(t *testing.T) {
	failsWith(t, "Did you mean num.partitions?", func(t testing.TB) { Start(t, WithSetting("num.partitons", 3)) })
	recorder := &logRecorder{TB: t}
	Start(recorder, WithSetting(`vendor.license "Ж" %OS%`, 3))
	equal(t, len(recorder.messages), 1)
	equal(t, strings.Contains(recorder.messages[0], `vendor.license \"Ж\" %OS%`), true)
}

func TestAFailedStartSaysWhy(t *testing.T) {
	leavesNothing(t)
	failsWith(t, "num.partitions", func(t testing.TB) { Start(t, WithSetting("num.partitions", "many")) })
	t.Setenv("OTTLA_BINARY", filepath.Join(t.TempDir(), "absent"))
	failsWith(t, "OTTLA_BINARY", func(t testing.TB) { Start(t) })
}

func TestAStartHasADeadline(t *testing.T) {
	if os.Getenv("BE_SILENT") != "" {
		_, _ = io.ReadAll(os.Stdin)
		return
	}
	leavesNothing(t)
	t.Setenv("BE_SILENT", "1")
	t.Setenv("OTTLA_BINARY", os.Args[0])
	_, err := run([]string{"-test.run=" + t.Name(), "--"}, nil, time.Millisecond)
	equal(t, strings.Contains(fmt.Sprint(err), "not ready within"), true)
}

func TestTheBrokerEndsWithAKilledTest(t *testing.T) {
	if os.Getenv("KILL_THIS_TEST") != "" {
		fmt.Print(Start(t).addresses.Directory)
		t.Fatal(killThisTest())
	}
	leavesNothing(t)
	t.Setenv("KILL_THIS_TEST", "1")
	cmd := exec.Command(os.Args[0], "-test.run="+t.Name())
	cmd.SysProcAttr = ownProcessGroup
	directory, err := cmd.Output()
	equal(t, fmt.Sprint(err), killedStatus)
	equal(t, filepath.IsAbs(string(directory)), true)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestSchemaRegistry(t *testing.T) {
	brokers := []*Broker{Start(t, WithSchemaRegistry())}
	if !isWindows {
		brokers = append(brokers, StartCluster(t, 3, WithSchemaRegistry()).Broker)
	}
	for _, broker := range brokers {
		schema := strings.NewReader(`{"schema": "\"long\""}`)
		response, err := http.Post(broker.SchemaRegistryURL(t)+"/subjects/orders-value/versions", "application/json", schema)
		equal(t, err, nil)
		response.Body.Close()
		equal(t, response.StatusCode, http.StatusOK)
	}
	failsWith(t, "WithSchemaRegistry", func(t testing.TB) { Start(t).SchemaRegistryURL(t) })
}
