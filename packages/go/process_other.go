//go:build !unix

package ottlatest

import (
	"errors"
	"os/exec"
)

func detach(*exec.Cmd) error {
	return errors.New("it runs only on Linux and macOS; on Windows, run these tests in WSL, or use its image with Testcontainers")
}
