package coordinator

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// memFile is a file or directory in memory. A file's content is the number of the save that wrote it.
type memFile struct {
	name      string
	stat      syscall.Stat_t
	children  []*memFile
	dir, open bool
	save      int
}

func (f *memFile) Name() string               { return f.name }
func (f *memFile) Size() int64                { return 1 }
func (f *memFile) ModTime() time.Time         { return time.Unix(f.stat.Ctim.Unix()) }
func (f *memFile) IsDir() bool                { return f.dir }
func (f *memFile) Sys() any                   { return &f.stat }
func (f *memFile) Info() (fs.FileInfo, error) { return f, nil }
func (f *memFile) Type() fs.FileMode          { return f.Mode() }
func (f *memFile) Mode() fs.FileMode          { return fs.ModeDir * fs.FileMode(btoi(f.dir)) }

// memDisk is the parent of a checkpoint directory. Its own methods take paths within that directory.
type memDisk struct {
	files     map[string]*memFile
	inodes    uint64
	changedAt time.Time
}

func newMemDisk() *memDisk {
	return &memDisk{files: map[string]*memFile{".": {name: savedir.Base, dir: true}}}
}

func (d *memDisk) Open(string) (fs.File, error)     { return nil, errors.ErrUnsupported }
func (d *memDisk) Stat(string) (fs.FileInfo, error) { return d.files["."], nil }

func (d *memDisk) ReadDir(name string) (entries []fs.DirEntry, err error) {
	_, name, _ = strings.Cut(name, "/")
	for _, f := range d.files[cmp.Or(name, ".")].children {
		entries = append(entries, f)
	}
	return entries, nil
}

// touch creates or changes a path.
func (d *memDisk) touch(now time.Time, name string, dir bool) *memFile {
	f := d.files[name]
	if f == nil {
		d.inodes++
		f = &memFile{name: path.Base(name), dir: dir, stat: syscall.Stat_t{Ino: d.inodes, Nlink: 1}}
		parent := d.touch(now, path.Dir(name), true)
		d.files[name] = f
		parent.children = append(parent.children, f)
	}
	f.stat.Ctim = syscall.NsecToTimespec(now.UnixNano())
	d.changedAt = now
	return f
}

func (d *memDisk) remove(now time.Time, name string) {
	if f := d.files[name]; f != nil {
		parent := d.touch(now, path.Dir(name), true)
		parent.children = slices.DeleteFunc(parent.children, func(o *memFile) bool { return o == f })
		maps.DeleteFunc(d.files, func(other string, _ *memFile) bool { return other == name || strings.HasPrefix(other, name+"/") })
	}
}

func (d *memDisk) isOpen(id process.FileID) bool {
	for _, f := range d.files {
		if f.open && f.stat.Ino == id.Inode {
			return true
		}
	}
	return false
}
