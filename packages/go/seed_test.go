//go:build unix || windows

package ottlatest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestASeedIsThereAfterTheStartAndAfterAReset(t *testing.T) {
	folder := t.TempDir()
	records := strings.Repeat(`{"key":"a","value":"b"}`+"\n", 2)
	equal(t, os.Mkdir(filepath.Join(folder, "records"), 0o700), nil)
	equal(t, os.WriteFile(filepath.Join(folder, "topics.txt"), []byte("orders:3\n"), 0o600), nil)
	equal(t, os.WriteFile(filepath.Join(folder, "records", "orders.jsonl"), []byte(records), 0o600), nil)
	kafka := Start(t, WithSeed(folder))
	kafka.WaitForRecords(t, "orders", 2)
	kafka.Reset(t)
	kafka.WaitForRecords(t, "orders", 2)
}
