package savedir

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/plugins/driver/process"
)

var errSharedChanged = errors.New("was modified in place, but several ranks share its restored copy; write a new file and rename it")

// sharedFile is a restored file that is hard-linked into several directories, and must not change under any name.
type sharedFile struct {
	version
	// created distinguishes the file from a later one with the same inode number. It is zero if unknown.
	created unix.StatxTimestamp
}

// checkShared looks for changes to shared files. stable is false if the listing may have missed a renamed file.
func (d *Dir) checkShared(files listing, stable bool) {
	if len(d.shared) == 0 {
		return
	}
	present := make(map[process.FileID]bool)
	for name, v := range files {
		restored, isShared := d.shared[v.file]
		switch {
		case !isShared:
		case v.sameContent(restored.version):
			present[v.file] = v.links > 1
		case d.creationTime(name) == restored.created:
			d.overwritten = name
		default:
			present[v.file] = true // it may only have been renamed since the listing
		}
	}
	maps.DeleteFunc(d.shared, func(id process.FileID, _ sharedFile) bool { return stable && !present[id] })
}

func (d *Dir) creationTime(name string) unix.StatxTimestamp {
	f, err := d.Parent.OpenFile(path.Join(Base, name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if err != nil {
		return unix.StatxTimestamp{}
	}
	defer f.Close()
	return creationTime(f)
}

func creationTime(f *os.File) unix.StatxTimestamp {
	var stat unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &stat) != nil {
		return unix.StatxTimestamp{}
	}
	return stat.Btime
}

// trackShared records a shared file before the program starts.
func (d *Dir) trackShared(name string) error {
	f, err := d.files.Open(path.Join(Base, name))
	if err != nil {
		return err
	}
	restored := sharedFile{version: d.entries[name].version}
	if file, onDisk := f.(*os.File); onDisk {
		restored.created = creationTime(file)
	}
	d.shared[restored.file] = restored
	return f.Close()
}

// CheckShared fails once a scan has found that a shared file changed. The file may hold another rank's state, so the
// attempt must not save again.
func (n *Node) CheckShared() error {
	for _, d := range n.Dirs {
		if d.overwritten != "" {
			return fmt.Errorf("%s %w", shorten(d.overwritten), errSharedChanged)
		}
	}
	return nil
}
