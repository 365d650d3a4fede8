package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// DefaultPath is searched if PATH is not set.
const DefaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// LookPath finds the program of a command, which is an absolute path, a name in the search path, or a path relative
// to dir. The error wraps fs.ErrNotExist if the program is missing, and fs.ErrPermission if it may not be executed.
func LookPath(command, searchPath, dir string) (path string, err error) {
	defer func() {
		if errors.Is(err, fs.ErrNotExist) && strings.Contains(command, " ") {
			err = fmt.Errorf("name only the program, and give its arguments separately: %w", err)
		}
	}()
	if filepath.IsAbs(command) {
		return command, checkExecutable(command)
	}
	if !strings.ContainsRune(command, '/') {
		searchPath = cmp.Or(searchPath, DefaultPath)
		for _, searchDir := range filepath.SplitList(searchPath) {
			if path := filepath.Join(searchDir, command); filepath.IsAbs(searchDir) && checkExecutable(path) == nil {
				return path, nil
			}
		}
	}
	path = filepath.Join(dir, command)
	err = checkExecutable(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%q not found in PATH (%s) or under %s: %w", command, searchPath, dir, fs.ErrNotExist)
	}
	return path, err
}

func checkExecutable(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("execute %s: %w: it is not a regular file", path, fs.ErrPermission)
	}
	if info.Mode()&0o111 == 0 {
		return fmt.Errorf("execute %s: %w: run chmod +x on it, or make its interpreter the command", path, fs.ErrPermission)
	}
	return nil
}
