//go:build !unix && !windows

package ottlatest

import (
	"errors"
	"os/exec"
)

func newCommand([]string) (*exec.Cmd, error) {
	return nil, errors.New("it runs only on Linux, macOS and Windows")
}
