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

// Every field that an earlier release's driver and keeper stored is still read with the same value.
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
	if err := errors.Join(readErr, json.Unmarshal(text, &handle), configErr, keeperErr, exitErr); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]any{"handle.json": handle, "config.json": config, "keeper.json": keeper, "exit.json": exit} {
		var before, after any
		stored, readErr := os.ReadFile(dir + name)
		encoded, encodeErr := json.Marshal(value)
		if err := errors.Join(readErr, encodeErr, json.Unmarshal(stored, &before), json.Unmarshal(encoded, &after)); err != nil {
			t.Fatal(err)
		}
		for _, lost := range compat.Missing(before, after) {
			t.Errorf("%s: %s", name, lost)
		}
	}
}
