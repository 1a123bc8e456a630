//go:build unix || windows

package ottlatest

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	refusal       = `(?m)^Refused: .*keyed`
	loggedRefusal = `(?m)keyed.* \(refusals\)$`
)

var topics = WithTopics("orders", "keyed:1:1:compact")

// failing looks like a test that has failed.
type failing struct{ logRecorder }

func (*failing) Failed() bool { return true }

// reportOf returns what a subtest with this body would log if it failed.
func reportOf(t *testing.T, body func(testing.TB)) string {
	recorder := &failing{}
	t.Run("failing", func(t *testing.T) {
		recorder.TB = t
		body(recorder)
	})
	return strings.Join(recorder.messages, "\n")
}

func matches(t *testing.T, pattern, text string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(text) {
		t.Errorf("%s is not in:\n%s", pattern, text)
	}
}

// tool runs a client. What the broker saw of it is tested, not how it ends.
func tool(broker *Broker, arguments ...string) {
	cmd := exec.Command(binary(), append(arguments, "--bootstrap-server", broker.BootstrapServers())...)
	cmd.Stdin = strings.NewReader("book\n")
	_ = cmd.Run()
}

func refuse(broker *Broker, flags ...string) {
	tool(broker, append([]string{"console-producer", "--topic", "keyed"}, flags...)...)
}

func TestTestsOfASharedBrokerReportTheirOwnTime(t *testing.T) {
	broker, err := New(topics)
	equal(t, err, nil)
	defer broker.Close()
	refuse(broker)
	matches(t, refusal, reportOf(t, broker.Attach))
	t.Run("passing", func(t *testing.T) {
		broker.Attach(silent{t})
		refuse(broker)
	})
	equal(t, strings.Contains(reportOf(t, broker.Attach), "Refused"), false)
	report := reportOf(t, func(outer testing.TB) {
		broker.Attach(outer)
		broker.Attach(outer)
		tool(broker, "console-producer", "--topic", "orders")
		for tries := 0; tries < 50 && len(broker.Hints(outer)) == 0; tries++ {
			tool(broker, "console-consumer", "--topic", "orders", "--group", fmt.Sprint("late-", tries), "--timeout-ms", "300")
		}
		t.Run("ends meanwhile", func(t *testing.T) { broker.Attach(t) })
		equal(outer, len(broker.Hints(outer)), 1)
	})
	matches(t, `^Ottla at .*\nHint: .*auto.offset.reset`, report)
	equal(t, strings.Count(report, "Ottla at"), 1)
	equal(t, len(broker.Hints(t)), 0)
	broker.Close()
	equal(t, exists(broker.addresses.Directory), false)
	_, err = New(WithSetting("num.partitions", "many"))
	matches(t, "num.partitions", fmt.Sprint(err))
}

// silent fails its test if anything is logged.
type silent struct{ testing.TB }

func (s silent) Log(arguments ...any) { s.Error(arguments...) }

func TestAWrapperOfATestNeedNotBeComparable(t *testing.T) {
	wrapper := struct {
		testing.TB
		tags []string
	}{TB: t}
	equal(t, len(Start(wrapper).Hints(wrapper)), 0)
}

func TestADeadBrokerIsReportedFirst(t *testing.T) {
	leavesNothing(t)
	report := reportOf(t, func(own testing.TB) {
		broker := Start(own)
		broker.Disconnect(own, "Fetch") // Its removal must not fail the test.
		equal(own, broker.cmd.Process.Kill(), nil)
	})
	matches(t, `^Ottla at .*\nThe broker has died \(`+killedStatus+`\).*\n\[`, report)
}

func TestAllNodesReport(t *testing.T) {
	needsCluster(t)
	cluster, err := NewCluster(3, WithTopics("keyed:1:3:compact"))
	equal(t, err, nil)
	defer cluster.Close()
	for _, node := range []int{1, 2} {
		cluster.MoveLeaderTo(t, "keyed", 0, node)
		refuse(cluster.Broker)
	}
	cluster.KillNode(t, 1)
	report := reportOf(t, cluster.Attach)
	matches(t, refusal, report)
	matches(t, `(?m)^Node 1 `, report)
	matches(t, loggedRefusal, report)
	equal(t, strings.Count(report, "(refusals)"), 1)
}

func TestATestThatPanicsReports(t *testing.T) {
	if os.Getenv("PANIC_IN_THIS_TEST") != "" {
		refuse(Start(t, topics))
		panic("no records")
	}
	t.Setenv("PANIC_IN_THIS_TEST", "1")
	output, _ := exec.Command(os.Args[0], "-test.run="+t.Name()).Output()
	matches(t, `report_test.go:\d+: Ottla at .*\n +Refused: .*keyed`, string(output))
}

func TestAClosedBrokerStillReports(t *testing.T) {
	report := reportOf(t, func(t testing.TB) {
		broker := Start(t, topics)
		refuse(broker)
		broker.Close()
		broker.Close()
	})
	matches(t, refusal, report)
}

func TestWithoutAReportTheLastLinesAreShown(t *testing.T) {
	broker := Start(t, secured)
	fmt.Fprint(broker.logs[0], strings.Repeat("any words\n", 60))
	matches(t, `^The broker gave no report \(401.*(\n.+){15}$`, broker.Report(t))
}

const plainLogin = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="secret"`

func secured(settings map[string]string) {
	settings["listener.security.protocol.map"] = "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
	settings["inter.broker.listener.name"] = "PLAINTEXT"
	settings["sasl.enabled.mechanisms"] = "PLAIN,OAUTHBEARER"
	settings["sasl.mechanism.inter.broker.protocol"] = "PLAIN"
	settings["listener.name.plaintext.plain.sasl.jaas.config"] = plainLogin + ` user_admin="secret";`
	settings["listener.name.plaintext.oauthbearer.sasl.jaas.config"] = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"
	settings["super.users"] = "User:admin"
}

func TestASecuredBrokerNeedsALogin(t *testing.T) {
	broker := Start(t, topics, secured)
	refuse(broker, "--command-property=security.protocol=SASL_PLAINTEXT", "--command-property=sasl.mechanism=PLAIN", "--command-property=sasl.jaas.config="+plainLogin+";")
	failsWith(t, "401", func(t testing.TB) { broker.Disconnect(t, "Fetch") })
	failsWith(t, "401", func(t testing.TB) { broker.Hints(t) })
	failsWith(t, "401", func(t testing.TB) { broker.WaitForRecords(t, "orders", 1) })
	matches(t, loggedRefusal, broker.report(&window{}))
	encode := base64.RawURLEncoding.EncodeToString
	token := encode([]byte(`{"alg":"none"}`)) + "." + encode([]byte(`{"sub":"admin","iat":1,"exp":9999999999}`)) + "."
	for _, credentials := range []Credentials{{User: "admin", Password: "secret"}, {Token: token}} {
		broker.LogIn(credentials)
		equal(t, broker.Disconnect(t, "Fetch", Optional()).Hits(t), 0)
		matches(t, refusal, broker.report(&window{}))
	}
}

func TestAClientCertificateIsALogin(t *testing.T) {
	directory := os.Getenv("CERTIFICATES")
	if directory == "" {
		t.Skip("needs the certificates that compat-tests/run faults makes")
	}
	file := func(name string) string { return filepath.Join(directory, name) }
	broker := Start(t, WithSetting("ottla.http.ssl.enable", true), WithSetting("listener.name.http.ssl.client.auth", "required"),
		WithSetting("ssl.keystore.type", "PEM"), WithSetting("ssl.keystore.location", file("broker.both.pem")),
		WithSetting("ssl.truststore.type", "PEM"), WithSetting("ssl.truststore.location", file("ca.pem")), WithSetting("super.users", "User:CN=client"))
	failsWith(t, "certificate", func(t testing.TB) { broker.Disconnect(t, "Fetch") })
	authority, err := os.ReadFile(file("ca.pem"))
	equal(t, err, nil)
	certificate, err := tls.LoadX509KeyPair(file("client.pem"), file("client.key"))
	equal(t, err, nil)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	config.RootCAs.AppendCertsFromPEM(authority)
	broker.LogIn(Credentials{TLS: config})
	equal(t, broker.Disconnect(t, "Fetch", Optional()).Hits(t), 0)
	equal(t, len(broker.Hints(t)), 0)
}

func TestARotatedLogIsReadFromItsStart(t *testing.T) {
	log, err := os.Create(filepath.Join(t.TempDir(), "node.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.WriteString("new"); err != nil {
		t.Fatal(err)
	}
	if atEnd, rotated := read(log, 3), read(log, 100); atEnd != "" || rotated != "new" {
		t.Fatalf("at the end %q, beyond it %q", atEnd, rotated)
	}
}
