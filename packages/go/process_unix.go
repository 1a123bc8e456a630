//go:build unix

package ottlatest

import (
	"os/exec"
	"syscall"
)

// newCommand gives the broker its own session, so that it can still remove its data when the test's process group is killed.
func newCommand(arguments []string) (*exec.Cmd, error) {
	program, err := findBinary()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, arguments...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd, nil
}
