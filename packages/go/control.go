package ottlatest

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

// Longer than the broker waits for an action, so that its error arrives first.
const callTimeout = 90 * time.Second

// Credentials are those of a super user: a user and a password, an OAuth token, or a client certificate in TLS.
type Credentials struct {
	User, Password string
	Token          string
	TLS            *tls.Config // for a broker with ottla.http.ssl.enable
}

// LogIn sets the credentials of all later calls, which a secured broker needs for failures on demand and for hints.
func (b *Broker) LogIn(credentials Credentials) { b.credentials.Store(&credentials) }

type fields = map[string]any

// call sends a request to a route below /faults/, and decodes the response into result unless that is nil.
func (b *Broker) call(method, path string, body fields, result any) (status int, err error) {
	if b.addresses.Control == "" {
		return 0, errors.New("fault injection is off: ottla.faults.enable is false")
	}
	return b.request(method, b.URL()+"/faults/"+path, callTimeout, body, result)
}

// base is the address of the HTTP listener that responds for all nodes.
func (b *Broker) base() string {
	if b.addresses.Control != "" {
		return b.addresses.Control
	}
	return b.addresses.Nodes[0].HTTP
}

func (b *Broker) get(address, path string, timeout time.Duration, result any) (status int, err error) {
	if address == "" {
		return 0, errors.New("the broker has no HTTP listener")
	}
	return b.request(http.MethodGet, b.scheme+address+path, timeout, nil, result)
}

func (b *Broker) request(method, url string, timeout time.Duration, body fields, result any) (status int, err error) {
	if b.isStopped.Load() {
		return 0, errors.New("the broker is closed")
	}
	var content []byte
	if body != nil {
		if content, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}
	request, err := http.NewRequest(method, url, bytes.NewReader(content))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/json")
	credentials := b.credentials.Load()
	if credentials.User != "" {
		request.SetBasicAuth(credentials.User, credentials.Password)
	} else if credentials.Token != "" {
		request.Header.Set("Authorization", "Bearer "+credentials.Token)
	}
	// Unlike the default transport, it uses no proxy and leaves no goroutines for a leak detector to find.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: credentials.TLS}, Timeout: timeout}
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		refusal := struct{ Error string }{string(text)}
		_ = json.Unmarshal(text, &refusal) // Text that is not JSON stays as it is.
		return response.StatusCode, fmt.Errorf("%s: %w", response.Status, errors.New(refusal.Error))
	}
	return response.StatusCode, json.NewDecoder(response.Body).Decode(&result)
}

func (b *Broker) mustCall(t testing.TB, method, path string, body fields, result any) {
	t.Helper()
	if _, err := b.call(method, path, body, result); err != nil {
		t.Fatalf("ottla: %s %s: %v", method, path, err)
	}
}
