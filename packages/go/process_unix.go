//go:build unix

package ottlatest

import (
	"os/exec"
	"syscall"
)

// detach gives the broker its own session, so that it can still remove its data when the test's process group is killed.
func detach(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return nil
}
