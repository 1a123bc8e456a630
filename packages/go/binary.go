package ottlatest

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

// archives is the URL of this version's archives, up to the platform. Only the published module has one.
const archives = ""

const (
	downloadTimeout = 5 * time.Minute
	maxDownload     = 256 << 20
	renameAttempts  = 20
	renamePause     = 100 * time.Millisecond
)

var (
	downloading sync.Mutex
	binaries    = map[string]string{} // paths, by the URL of the archive
)

func findBinary() (string, error) {
	if archives == "" || os.Getenv("OTTLA_BINARY") != "" {
		return binary(), nil
	}
	suffix := archiveSuffix(runtime.GOOS, runtime.GOARCH)
	if suffix == "" {
		return "", fmt.Errorf("no binary is published for %s/%s; name one in OTTLA_BINARY", runtime.GOOS, runtime.GOARCH)
	}
	path, err := cachedBinary(archives + suffix)
	if err != nil {
		return "", fmt.Errorf("%w; to do without the download, name a binary in OTTLA_BINARY", err)
	}
	return path, nil
}

// archiveSuffix is empty for a platform that has no archive.
func archiveSuffix(goos, goarch string) string {
	if goos == "windows" {
		// On arm64, it runs by emulation.
		return "-x86_64-pc-windows-gnu.zip"
	}
	system := map[string]string{"linux": "unknown-linux-gnu", "darwin": "apple-darwin"}[goos]
	processor := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[goarch]
	if system == "" || processor == "" {
		return ""
	}
	return fmt.Sprintf("-%s-%s.tar.gz", processor, system)
}

func programName(stem string) string {
	if isWindows {
		return stem + ".exe"
	}
	return stem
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
	path := filepath.Join(cache, "ottla", programName(fmt.Sprintf("ottla-%x", sha256.Sum256([]byte(url)))))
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
	path := filepath.Join(directory, programName("ottla"))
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
	unpack := unpackTar
	if strings.HasSuffix(url, ".zip") {
		unpack = unpackZip
	}
	program, err := unpack(archive)
	if err != nil {
		return nil, fmt.Errorf("no binary in %s: %w", url, err)
	}
	return program, nil
}

func unpackZip(archive []byte) ([]byte, error) {
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		return nil, err
	}
	return fs.ReadFile(files, "ottla.exe")
}

func unpackTar(archive []byte) ([]byte, error) {
	unpacked, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	for files := tar.NewReader(unpacked); ; {
		file, err := files.Next()
		if err != nil {
			return nil, err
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
	if response.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("%s: %s (this release may have no binary for %s)", url, response.Status, runtime.GOOS)
	}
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
	return publishProgram(file.Name(), path)
}

// publishProgram keeps the copy of a faster test, because Windows cannot replace a program that runs.
// Nor can it rename a new file while a virus scanner reads it.
func publishProgram(partial, path string) error {
	for attempt := 1; !isProgram(path); attempt++ {
		err := os.Rename(partial, path)
		if err == nil || !isWindows || attempt == renameAttempts {
			return err
		}
		time.Sleep(renamePause)
	}
	return nil
}
