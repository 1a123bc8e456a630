package ottlatest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// archives is the URL of this version's archives, up to the platform. Only the published module has one.
const archives = ""

const (
	downloadTimeout = 5 * time.Minute
	maxDownload     = 256 << 20
)

var (
	downloading sync.Mutex
	binaries    = map[string]string{} // paths, by the URL of the archive
)

func findBinary() (string, error) {
	if archives == "" || os.Getenv("OTTLA_BINARY") != "" {
		return binary(), nil
	}
	system := map[string]string{"linux": "unknown-linux-gnu", "darwin": "apple-darwin"}[runtime.GOOS]
	processor := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	if system == "" || processor == "" {
		return "", fmt.Errorf("no binary is published for %s/%s; name one in OTTLA_BINARY", runtime.GOOS, runtime.GOARCH)
	}
	path, err := cachedBinary(fmt.Sprintf("%s-%s-%s.tar.gz", archives, processor, system))
	if err != nil {
		return "", fmt.Errorf("%w; to do without the download, name a binary in OTTLA_BINARY", err)
	}
	return path, nil
}

// cachedBinary returns the path of the binary in an archive, which it downloads once.
func cachedBinary(url string) (string, error) {
	downloading.Lock()
	defer downloading.Unlock()
	if isProgram(binaries[url]) {
		return binaries[url], nil
	}
	cache, err := os.UserCacheDir()
	hasCache := err == nil
	path := filepath.Join(cache, "ottla", fmt.Sprintf("ottla-%x", sha256.Sum256([]byte(url))))
	if hasCache && isProgram(path) {
		return path, nil
	}
	program, err := downloadProgram(url)
	if err != nil {
		return "", err
	}
	if !hasCache || writeProgram(path, program) != nil || !isProgram(path) {
		if path, err = writeBesideTest(program); err != nil {
			return "", err
		}
	}
	binaries[url] = path
	return path, nil
}

// isProgram is also false on a file system that is mounted with noexec.
func isProgram(path string) bool {
	_, err := exec.LookPath(path)
	return err == nil
}

// writeBesideTest uses the directory of the test's own binary: programs can run there, and `go test` removes it.
func writeBesideTest(program []byte) (string, error) {
	test, err := os.Executable()
	if err != nil {
		return "", err
	}
	directory, err := os.MkdirTemp(filepath.Dir(test), "ottla-binary")
	if err != nil {
		return "", err
	}
	path := filepath.Join(directory, "ottla")
	return path, writeProgram(path, program)
}

func downloadProgram(url string) ([]byte, error) {
	archive, err := download(url)
	if err != nil {
		return nil, err
	}
	checksum, err := download(url + ".sha256")
	if err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(checksum, fmt.Appendf(nil, "%x", sha256.Sum256(archive))) {
		return nil, fmt.Errorf("the checksum of %s is wrong", url)
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	for files := tar.NewReader(unpacked); ; {
		file, err := files.Next()
		if err != nil {
			return nil, fmt.Errorf("no binary in %s: %w", url, err)
		}
		if file.Name == "ottla" {
			return io.ReadAll(files)
		}
	}
}

func download(url string) ([]byte, error) {
	// A test may have replaced the default transport, and a leak detector would report the goroutines of an idle connection.
	client := http.Client{Timeout: downloadTimeout, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}}
	response, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxDownload))
}

// writeProgram can run in the tests of several packages at once. None of them sees half a file.
func writeProgram(path string, content []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	// A process that started now would hold the file open for writing, and then Linux refuses to run it.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	file, err := os.CreateTemp(filepath.Dir(path), "partial")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(content)
	if err := errors.Join(err, file.Chmod(0o700), file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), path)
}
