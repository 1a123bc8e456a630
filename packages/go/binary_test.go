//go:build unix

package ottlatest

import (
	"archive/tar"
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
	"strings"
	"testing"
)

// serveArchive serves a release whose binary only succeeds.
func serveArchive(t *testing.T) *httptest.Server {
	const program = "#!/bin/sh\n"
	var archive bytes.Buffer
	packed := gzip.NewWriter(&archive)
	files := tar.NewWriter(packed)
	headerErr := files.WriteHeader(&tar.Header{Name: "ottla", Size: int64(len(program))})
	_, err := files.Write([]byte(program))
	if err := errors.Join(headerErr, err, files.Close(), packed.Close()); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		if strings.HasSuffix(request.URL.Path, ".sha256") {
			fmt.Fprintf(response, "%x", sha256.Sum256(archive.Bytes()))
		} else {
			_, _ = response.Write(archive.Bytes())
		}
	}))
	t.Cleanup(server.Close)
	return server
}

func TestTheBinaryIsDownloadedOnceWithAnyHome(t *testing.T) {
	for name, home := range map[string]string{"usable": t.TempDir(), "unset": "", "unwritable": os.DevNull} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("HOME", home)
			t.Setenv("XDG_CACHE_HOME", "")
			server := serveArchive(t)
			url := server.URL + "/" + name
			path, err := cachedBinary(url)
			if err != nil {
				t.Fatal(err)
			}
			defer os.Remove(filepath.Dir(path))
			defer os.Remove(path)
			if err := exec.Command(path).Run(); err != nil {
				t.Error(err)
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
