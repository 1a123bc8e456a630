package ottlatest

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	startTimeout = 60 * time.Second
	stopTimeout  = 30 * time.Second
)

const isWindows = runtime.GOOS == "windows"

// addresses is what the process prints when it is ready.
type addresses struct {
	BootstrapServers string   `json:"bootstrap_servers"`
	Control          string   `json:"control"`
	Directory        string   `json:"directory"`
	Temporary        string   `json:"temporary_directory"`
	SchemaRegistry   string   `json:"schema_registry"`
	SASLSSL          SASLSSL  `json:"sasl_ssl"`
	Warnings         []string `json:"warnings"`
	Nodes            []struct {
		ID        int
		HTTP, Log string
	}
}

func binary() string {
	if named := os.Getenv("OTTLA_BINARY"); named != "" {
		return named
	}
	return "ottla"
}

// process is a broker or a cluster.
type process struct {
	cmd       *exec.Cmd
	stdin     io.Closer
	addresses addresses
	logs      []*os.File // its standard error, and then those of a cluster's nodes
	ended     chan struct{}
	reap      sync.Once
	isStopped atomic.Bool
}

func run(subcommand []string, settings map[string]string, timeout time.Duration) (_ *process, err error) {
	cmd, err := newCommand(append(subcommand, "--port=0", "--temporary", "--json", "--stop-with-stdin"))
	if err != nil {
		return nil, err
	}
	for key, value := range settings {
		cmd.Args = append(cmd.Args, "--override="+key+"="+value)
	}
	// A file, because a pipe would block the broker while a debugger holds the test.
	stderr, err := createLog()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = stderr
	p := &process{cmd: cmd, logs: []*os.File{stderr}, ended: make(chan struct{})}
	defer func() {
		if err != nil {
			p.stop()
		}
	}()
	// cmd keeps this pipe open. If the test is killed, it closes, and the broker stops.
	if p.stdin, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w; put ottla on the path, or name it in OTTLA_BINARY", err)
	}
	p.addresses, err = readAddresses(stdout, timeout)
	if err != nil {
		p.terminate()
		return nil, fmt.Errorf("%w (%v)\n%s", err, cmd.ProcessState, read(stderr, 0))
	}
	for _, node := range p.addresses.Nodes {
		if node.Log != "" {
			// Opened now, because the files go with the cluster. If it fails, the nil file reads as empty.
			log, _ := os.Open(node.Log)
			p.logs = append(p.logs, log)
		}
	}
	return p, nil
}

// readAddresses leaves a read that has timed out to end with the process: on Windows, closing a pipe can wait for its reader.
func readAddresses(stdout io.Reader, timeout time.Duration) (addresses, error) {
	var started addresses
	decoded := make(chan error, 1)
	go func() { decoded <- json.NewDecoder(stdout).Decode(&started) }()
	select {
	case err := <-decoded:
		return started, err
	case <-time.After(timeout):
		return addresses{}, fmt.Errorf("not ready within %v", timeout)
	}
}

// wait tells whether the process ends in time. Nothing waits for it earlier, so that a leak detector finds no goroutine while it runs.
func (p *process) wait(timeout time.Duration) bool {
	p.reap.Do(func() {
		go func() {
			_ = p.cmd.Wait()
			close(p.ended)
		}()
	})
	select {
	case <-p.ended:
		return true
	case <-time.After(timeout):
		return false
	}
}

// hasDied waits a little, because the sockets of a process close before it has an exit status.
func (p *process) hasDied() bool { return !p.isStopped.Load() && p.wait(100*time.Millisecond) }

func (p *process) terminate() {
	if p.isStopped.Swap(true) || p.cmd.Process == nil {
		return
	}
	// These fail only if the process has ended already.
	if isWindows {
		_ = p.stdin.Close()
	} else {
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
	}
	if !p.wait(stopTimeout) {
		_ = p.cmd.Process.Kill()
		<-p.ended
	}
	// A broker that was killed could not remove its data.
	if p.cmd.ProcessState.ExitCode() != 0 && p.addresses.Temporary != "" {
		_ = os.RemoveAll(p.addresses.Temporary)
	}
}

func (p *process) stop() {
	p.terminate()
	for _, log := range p.logs {
		log.Close()
	}
}
