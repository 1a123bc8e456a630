package ottlatest

import "testing"

// SASLSSL is the listener of [WithSASLSSL]. Its files end with the broker.
type SASLSSL struct {
	BootstrapServers string `json:"bootstrap_servers"`
	CAFile           string `json:"ca_file"`         // the certificate to trust, in PEM
	JavaFile         string `json:"java_file"`       // all settings of a Java client
	LibrdkafkaFile   string `json:"librdkafka_file"` // all settings of librdkafka, as lines of KEY=VALUE
}

// WithSASLSSL adds a listener with SASL_SSL for "USER:PASSWORD", as ottla --sasl-ssl does. A cluster refuses it.
func WithSASLSSL(login string) Option { return WithSetting(saslSSLFlag, login) }

// SASLSSL needs [WithSASLSSL].
func (b *Broker) SASLSSL(t testing.TB) SASLSSL {
	t.Helper()
	if b.addresses.SASLSSL.BootstrapServers == "" {
		t.Fatalf("SASL_SSL is off: start ottla with WithSASLSSL()")
	}
	return b.addresses.SASLSSL
}
