package task

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/e2e/compat"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// The fixtures hold state files from earlier releases. This release must read every field in them with the same value.
func TestDriverState_ReadsStateOfEarlierReleases(t *testing.T) {
	dirs, err := filepath.Glob("../../../e2e/compat/testdata/*/lane*")
	if len(dirs) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(filepath.Dir(dir))+"/"+filepath.Base(dir), func(t *testing.T) { requireNoStoredFieldLost(t, dir+"/") })
	}
}

func requireNoStoredFieldLost(t *testing.T, dir string) {
	var handle driverState
	text, readErr := os.ReadFile(dir + "handle.json")
	config, configErr := lane.Dir(dir).Config()
	keeper, keeperErr := lane.Dir(dir).Keeper()
	exit, exitErr := lane.Dir(dir).Exit()
	decodeErr := json.Unmarshal(text, &handle)
	if err := errors.Join(readErr, decodeErr, configErr, keeperErr, exitErr); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]any{"handle.json": handle, "config.json": config, "keeper.json": keeper, "exit.json": exit} {
		var before, after any
		stored, readErr := os.ReadFile(dir + name)
		encoded, encodeErr := json.Marshal(value)
		beforeErr := json.Unmarshal(stored, &before)
		afterErr := json.Unmarshal(encoded, &after)
		if err := errors.Join(readErr, encodeErr, beforeErr, afterErr); err != nil {
			t.Fatal(err)
		}
		for _, lost := range compat.Missing(before, after) {
			t.Errorf("%s: a stored field was lost or changed: %s", name, lost)
		}
	}
}
