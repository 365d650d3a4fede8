package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gangd/gangd/internal/node/runner"
)

// modelFaultsFile is the file with which a pushed model breaks every run that uses it. It holds faults, as params do.
const modelFaultsFile = "faults.json"

// readModelFaults returns the faults of the model in dir. A model without the file has none. If the file is invalid,
// the model cannot load.
func readModelFaults(dir string) (faults, error) {
	var found faults
	if dir == "" {
		return found, nil
	}
	content, err := os.ReadFile(filepath.Join(dir, modelFaultsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &found)
	}
	if err != nil {
		return found, &runner.Error{Class: runner.ClassBadModel, Message: fmt.Sprintf("read the model's %s: %v", modelFaultsFile, err)}
	}
	return found, nil
}
