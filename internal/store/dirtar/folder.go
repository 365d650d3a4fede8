package dirtar

import (
	"os"
	"path"
)

// lastFolder keeps the folder of the most recent file open. An os.Root opens every folder on the path to a file,
// which costs more than reading a small file, and consecutive files are usually in the same folder.
type lastFolder struct {
	root *os.Root
	name string
	open *os.Root // nil at first
}

// locate splits name, a path below root, into its open parent folder and its base name. The folder is valid until the
// next call.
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
