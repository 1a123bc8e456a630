//go:build unix

package ottlatest

import (
	"os"
	"syscall"
)

const killedStatus = "signal: killed"

var ownProcessGroup = &syscall.SysProcAttr{Setpgid: true}

// killThisTest kills its whole process group.
func killThisTest() error { return syscall.Kill(-os.Getpid(), syscall.SIGKILL) }
