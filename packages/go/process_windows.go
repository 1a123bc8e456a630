package ottlatest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// The package syscall lacks these.
const (
	createNoWindow        = 0x08000000
	fileFlagDeleteOnClose = 0x04000000
)

// newCommand gives the broker a console of its own, without a window. Ctrl-C reaches all processes of a console.
func newCommand(arguments []string) (*exec.Cmd, error) {
	program, err := findBinary()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(program, arguments...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: createNoWindow}
	return cmd, nil
}

// createLog returns a file that Windows deletes with its last handle, even if the test is killed.
func createLog() (*os.File, error) {
	var unique [16]byte
	if _, err := rand.Read(unique[:]); err != nil {
		return nil, err
	}
	path := filepath.Join(os.TempDir(), fmt.Sprintf("ottla-%x.log", unique))
	name, err := syscall.UTF16PtrFromString(path)
	if err != nil {
		return nil, err
	}
	// Our reads move the offset that the broker shares. With only the right to append, its writes ignore that offset.
	const access = syscall.GENERIC_READ | syscall.FILE_APPEND_DATA
	const sharing = syscall.FILE_SHARE_READ | syscall.FILE_SHARE_WRITE | syscall.FILE_SHARE_DELETE
	handle, err := syscall.CreateFile(name, access, sharing, nil, syscall.CREATE_NEW, fileFlagDeleteOnClose, 0)
	if err != nil {
		return nil, &os.PathError{Op: "create", Path: path, Err: err}
	}
	return os.NewFile(uintptr(handle), path), nil
}
