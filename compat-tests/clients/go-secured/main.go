// The security columns of the Go rows; the arguments are the library and, for Sarama, a version of Kafka. rig/security_columns.py describes the
// input and the output.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strconv"
	"strings"
)

type job struct {
	action, address, tls, certificates, mechanism, user, password, token, topic, group string
	count                                                                              int
	value                                                                              []byte
}

// lacks is the error of a job that the library does not support.
type lacks string

func (what lacks) Error() string { return string(what) }

func main() {
	run := map[string]func(job) error{"franz-go": withFranzGo, "kafka-go": withKafkaGo, "sarama": withSarama}[os.Args[1]]
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		f := strings.Split(lines.Text(), "\t")
		switch err := run(job{f[0], f[1], f[2], f[3], f[4], f[5], f[6], f[7], f[8], f[9], must(strconv.Atoi(f[10])), []byte(f[11])}).(type) {
		case nil:
			report("done", "")
		case lacks:
			report("skip", err)
		default:
			report("error", err)
		}
	}
}

func report(kind string, text any) {
	fmt.Printf("%s\t%s\n", kind, strings.Join(strings.Fields(fmt.Sprint(text)), " "))
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// repeat reports the offset or value that `next` returns for each record.
func (j job) repeat(next func() (any, error)) error {
	for range j.count {
		record, err := next()
		if err != nil {
			return err
		}
		report("record", record)
	}
	return nil
}

// tlsConfig is nil for a job without TLS.
func (j job) tlsConfig() *tls.Config {
	if j.tls == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(j.certificates + "/ca.pem")))
	if j.tls == "mutual" {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(j.certificates+"/client.pem", j.certificates+"/client.key"))}
	}
	return config
}
