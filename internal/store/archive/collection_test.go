package archive

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/store/blob"
)

func TestExpire_SkippedRecordsDoNotHideLaterOnes(t *testing.T) {
	dir := t.TempDir()
	store, err := blob.Open(t.Context(), "file://"+dir)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	c := collection{store, "ended"}
	if _, err := c.put(t.Context(), "unused", 0, struct{}{}); err != nil {
		t.Fatal(err)
	}
	for i := range expireBatch {
		if err := os.WriteFile(filepath.Join(dir, c.hourKey(fmt.Sprint("needed-", i), 0)), []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	keys, err := c.oldestHourKeys(t.Context(), c.hourFolder(), func(id string) bool { return id != "unused" })
	if err != nil || len(keys) != 1 || keys[0] != c.hourKey("unused", 0) {
		t.Errorf("got %v, %v, want only the key of the record that is not skipped", keys, err)
	}
}
