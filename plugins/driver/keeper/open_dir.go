package keeper

import (
	"fmt"
	"os"
	"strings"
)

// openDir opens a directory below the task's without following any symbolic link. The
// task's directory also holds files that only root may read, and ranks can replace their
// own directories.
func openDir(taskDir, name string) (*os.Root, error) {
	dir, err := os.OpenRoot(taskDir)
	if err != nil {
		return nil, err
	}
	for part := range strings.SplitSeq(name, "/") {
		parent := dir
		dir, err = openChild(parent, part)
		parent.Close()
		if err != nil {
			return nil, err
		}
	}
	return dir, nil
}

func openChild(parent *os.Root, name string) (*os.Root, error) {
	entry, err := parent.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !entry.IsDir() {
		return nil, fmt.Errorf("%s is a link or file instead of a directory", name)
	}
	dir, err := parent.OpenRoot(name + "/.") // without the dot, opening would block if it became a FIFO
	if err != nil {
		return nil, err
	}
	if opened, err := dir.Stat("."); err != nil || !os.SameFile(entry, opened) {
		dir.Close()
		return nil, fmt.Errorf("%s was replaced while it was opened", name)
	}
	return dir, nil
}
