package ottlatest

import (
	"syscall"
	"testing"
)

const killedStatus = "exit status 1"

var ownProcessGroup = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}

func killThisTest() error {
	self, err := syscall.GetCurrentProcess()
	if err != nil {
		return err
	}
	return syscall.TerminateProcess(self, 1)
}

func TestAClusterIsRefused(t *testing.T) {
	failsWith(t, "not available on Windows", func(t testing.TB) { StartCluster(t, 3) })
}
