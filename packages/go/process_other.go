//go:build !unix

package ottlatest

import (
	"errors"
	"os/exec"
)

func newCommand([]string) (*exec.Cmd, error) {
	return nil, errors.New("it runs only on Linux and macOS; on Windows, run these tests in WSL, use its image with Testcontainers, or skip them")
}
