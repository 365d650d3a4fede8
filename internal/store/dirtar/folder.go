package dirtar

import (
	"os"
	"path"
)

// lastFolder keeps the folder of the latest file open. An os.Root opens every folder on the way to a file,
// which costs more than reading a small one, and the files of a folder mostly follow each other.
type lastFolder struct {
	root *os.Root
	name string
	open *os.Root // nil at first
}

// locate returns the folder that has a path below root, and the name within it. The folder is valid until the next call.
func (f *lastFolder) locate(root *os.Root, name string) (folder *os.Root, base string, err error) {
	parent := path.Dir(name)
	if f.open == nil || f.root != root || f.name != parent {
		f.close()
		// With the final dot, the parent is opened as a directory. Opening a FIFO in its place would block.
		f.open, err = root.OpenRoot(parent + "/.")
		if err != nil {
			return nil, "", err
		}
		f.root = root
		f.name = parent
	}
	return f.open, path.Base(name), nil
}

func (f *lastFolder) close() {
	if f.open != nil {
		f.open.Close()
		f.open = nil
	}
}
