package ottlatest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"
)

var client = &http.Client{
	// Unlike the default transport, it uses no proxy and leaves no goroutines for a leak detector to find.
	Transport: &http.Transport{DisableKeepAlives: true},
	// Longer than the broker waits for an action, so that its error arrives first.
	Timeout: 90 * time.Second,
}

type fields = map[string]any

// call sends a request to a route below /faults/, and decodes the response into result unless that is nil.
func (b *Broker) call(method, path string, body fields, result any) (status int, err error) {
	if b.addresses.Control == "" {
		return 0, errors.New("failures on demand are off: ottla.faults.enable is false")
	}
	var content []byte
	if body != nil {
		if content, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}
	request, err := http.NewRequest(method, b.URL()+"/faults/"+path, bytes.NewReader(content))
	if err != nil {
		return 0, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := client.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		refusal := struct{ Error string }{string(text)}
		_ = json.Unmarshal(text, &refusal) // Text that is not JSON stays as it is.
		return response.StatusCode, fmt.Errorf("%s: %s", response.Status, refusal.Error)
	}
	return response.StatusCode, json.NewDecoder(response.Body).Decode(&result)
}

func (b *Broker) mustCall(t testing.TB, method, path string, body fields, result any) {
	t.Helper()
	if _, err := b.call(method, path, body, result); err != nil {
		t.Fatalf("ottla: %s %s: %v", method, path, err)
	}
}
