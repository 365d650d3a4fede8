package task

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/process"
)

// shutdownRegistry is a directory that exists while gangd-shutdown.service is active. It has a file for each
// state_dir, which identifies the plugin that uses it.
const shutdownRegistry = "/run/gangd-shutdown"

// registerStateDir adds a state_dir to the registry. It does nothing unless the registry exists.
func registerStateDir(registry, stateDir string, plugin process.Ref) {
	file := filepath.Join(registry, url.PathEscape(filepath.Clean(stateDir)))
	content := gang.Encode(plugin)
	old, err := os.ReadFile(file)
	if bytes.Equal(old, content) {
		return
	}
	wasMissing := errors.Is(err, fs.ErrNotExist)
	err = os.WriteFile(file, content, 0o600)
	if err == nil && wasMissing {
		_ = os.Remove(filepath.Join(stateDir, shutdownFile)) // the unit has started again, so any shutdown was cancelled
	}
}

// stateDirs returns the given directory, and the state directories of running plugins. Any other registered directory
// may belong to another user by now.
func stateDirs(registry, given string) []string {
	dirs := []string{filepath.Clean(given)}
	files, _ := os.ReadDir(registry) // the registry may not exist
	for _, f := range files {
		var plugin process.Ref
		content, _ := os.ReadFile(filepath.Join(registry, f.Name()))
		dir, err := url.PathUnescape(f.Name())
		if err == nil && json.Unmarshal(content, &plugin) == nil && plugin.Alive() && !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
