//go:build unix || windows

package ottlatest

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

const program = "#!/bin/sh\n"

func packZip(t *testing.T) []byte {
	var archive bytes.Buffer
	files := zip.NewWriter(&archive)
	file, err := files.Create("ottla.exe")
	equal(t, err, nil)
	_, err = file.Write([]byte(program))
	equal(t, errors.Join(err, files.Close()), nil)
	return archive.Bytes()
}

func packTar(t *testing.T) []byte {
	var archive bytes.Buffer
	packed := gzip.NewWriter(&archive)
	files := tar.NewWriter(packed)
	headerErr := files.WriteHeader(&tar.Header{Name: "ottla", Size: int64(len(program))})
	_, err := files.Write([]byte(program))
	if err := errors.Join(headerErr, err, files.Close(), packed.Close()); err != nil {
		t.Fatal(err)
	}
	return archive.Bytes()
}

// serveArchive serves a release whose binary only succeeds.
func serveArchive(t *testing.T) *httptest.Server {
	tarred := packTar(t)
	zipped := packZip(t)
	server := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		archive := tarred
		if strings.Contains(request.URL.Path, ".zip") {
			archive = zipped
		}
		if strings.HasSuffix(request.URL.Path, ".sha256") {
			fmt.Fprintf(response, "%x", sha256.Sum256(archive))
		} else {
			_, _ = response.Write(archive)
		}
	}))
	t.Cleanup(server.Close)
	return server
}

func TestWindowsGetsTheProgramFromAZip(t *testing.T) {
	content, err := downloadProgram(serveArchive(t).URL + "/ottla" + archiveSuffix("windows", "arm64"))
	equal(t, err, nil)
	equal(t, string(content), program)
}

func TestTheCopyOfAFasterTestCanBeInUse(t *testing.T) {
	path := filepath.Join(t.TempDir(), programName("ottla"))
	equal(t, writeProgram(path, []byte(program)), nil)
	inUse, err := os.Open(path)
	equal(t, err, nil)
	defer inUse.Close()
	equal(t, writeProgram(path, []byte(program)), nil)
}

func TestTheBinaryIsDownloadedOnceWithAnyHome(t *testing.T) {
	for name, home := range map[string]string{"usable": t.TempDir(), "unset": "", "unwritable": os.Args[0]} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("HOME", home)
			t.Setenv("LocalAppData", home)
			t.Setenv("XDG_CACHE_HOME", "")
			server := serveArchive(t)
			url := server.URL + "/" + name + archiveSuffix(runtime.GOOS, runtime.GOARCH)
			path, err := cachedBinary(url)
			if err != nil {
				t.Fatal(err)
			}
			defer os.Remove(filepath.Dir(path))
			defer os.Remove(path)
			equal(t, isProgram(path), true)
			if !isWindows {
				equal(t, exec.Command(path).Run(), nil)
			}
			if name == "usable" && !strings.HasPrefix(path, home) {
				t.Errorf("%s is not in the cache", path)
			}
			server.Close()
			if again, err := cachedBinary(url); again != path {
				t.Errorf("the second call returned %q, %v", again, err)
			}
		})
	}
}
