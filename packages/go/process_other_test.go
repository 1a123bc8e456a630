//go:build !unix && !windows

package ottlatest

import (
	"strings"
	"testing"
)

func TestAStartNamesTheSystems(t *testing.T) {
	_, err := New()
	if err == nil || !strings.Contains(err.Error(), "runs only on") {
		t.Fatalf("the error is %v", err)
	}
}
