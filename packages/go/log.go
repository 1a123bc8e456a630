//go:build !windows

package ottlatest

import "os"

// createLog returns a file without a name, which goes even if the test is killed.
func createLog() (*os.File, error) {
	log, err := os.CreateTemp("", "ottla-*.log")
	if err == nil {
		_ = os.Remove(log.Name())
	}
	return log, err
}
