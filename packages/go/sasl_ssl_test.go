//go:build unix || windows

package ottlatest

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"testing"
)

func TestSASLSSLHasACAAndClientSettings(t *testing.T) {
	kafka := Start(t, WithSASLSSL("app:secret"), WithTopics("orders"))
	listener := kafka.SASLSSL(t)
	ca, err := os.ReadFile(listener.CAFile)
	equal(t, err, nil)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(ca)
	connection, err := tls.Dial("tcp", listener.BootstrapServers, &tls.Config{RootCAs: trusted})
	equal(t, err, nil)
	defer connection.Close()
	topics, _ := exec.Command(binary(), "topics", "--list", "--command-config", listener.JavaFile).CombinedOutput()
	equal(t, string(topics), "orders\n")
	kafka.Reset(t)
}
