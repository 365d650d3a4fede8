package dirtar

import (
	"os"
	"path"
)

// lastParent keeps the directory of the latest entry open. An os.Root opens every element of a path
// in each call, which takes longer than the call itself. Nothing else may rename directories meanwhile.
type lastParent struct {
	name string
	dir  *os.Root
}

// isOf reports whether the entry's directory is open.
func (p *lastParent) isOf(entry string) bool { return p.dir != nil && p.name == path.Dir(entry) }

// open returns the directory of an entry of root. It is valid until the next call.
func (p *lastParent) open(root *os.Root, entry string) (dir *os.Root, err error) {
	if !p.isOf(entry) {
		p.close()
		p.name = path.Dir(entry)
		p.dir, err = root.OpenRoot(p.name)
	}
	return p.dir, err
}

func (p *lastParent) close() {
	if p.dir != nil {
		p.dir.Close()
		p.dir = nil
	}
}
