//go:build !unix

package ottlatest

import (
	"strings"
	"testing"
)

func TestAStartSaysWhatToDo(t *testing.T) {
	_, err := New()
	if err == nil || !strings.Contains(err.Error(), "run these tests in WSL") {
		t.Fatalf("the error is %v", err)
	}
}
