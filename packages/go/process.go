package ottlatest

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	startTimeout = 60 * time.Second
	stopTimeout  = 30 * time.Second
)

// addresses is what the process prints when it is ready.
type addresses struct {
	BootstrapServers string   `json:"bootstrap_servers"`
	Control          string   `json:"control"`
	Directory        string   `json:"directory"`
	SchemaRegistry   string   `json:"schema_registry"`
	Warnings         []string `json:"warnings"`
}

func binary() string {
	if named := os.Getenv("OTTLA_BINARY"); named != "" {
		return named
	}
	return "ottla"
}

func run(subcommand []string, settings map[string]string, timeout time.Duration) (started addresses, stop func(), err error) {
	cmd := exec.Command(binary(), append(subcommand, "--port=0", "--temporary", "--json", "--stop-with-stdin")...)
	for key, value := range settings {
		cmd.Args = append(cmd.Args, "--override="+key+"="+value)
	}
	// A file, because a pipe would block the broker while a debugger holds the test.
	stderr, err := os.CreateTemp("", "ottla-*.log")
	if err != nil {
		return started, nil, err
	}
	defer os.Remove(stderr.Name())
	defer stderr.Close()
	cmd.Stderr = stderr
	// In its own session, the broker can still remove its data when the test's process group is killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	// cmd keeps this pipe open. If the test is killed, it closes, and the broker stops.
	if _, err := cmd.StdinPipe(); err != nil {
		return started, nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return started, nil, err
	}
	if err := cmd.Start(); err != nil {
		return started, nil, fmt.Errorf("%w; put ottla on the path, or name it in OTTLA_BINARY", err)
	}
	if started, err = readAddresses(stdout, timeout); err != nil {
		terminate(cmd)
		reason, _ := os.ReadFile(stderr.Name())
		return started, nil, fmt.Errorf("%w (%v)\n%s", err, cmd.ProcessState, reason)
	}
	return started, func() { terminate(cmd) }, nil
}

func readAddresses(stdout io.ReadCloser, timeout time.Duration) (started addresses, err error) {
	deadline := time.AfterFunc(timeout, func() { stdout.Close() })
	err = json.NewDecoder(stdout).Decode(&started)
	if !deadline.Stop() {
		err = fmt.Errorf("not ready within %v", timeout)
	}
	return started, err
}

func terminate(cmd *exec.Cmd) {
	// Signals fail only if the process has ended already.
	_ = cmd.Process.Signal(syscall.SIGTERM)
	deadline := time.AfterFunc(stopTimeout, func() { _ = cmd.Process.Kill() })
	defer deadline.Stop()
	_ = cmd.Wait()
}
