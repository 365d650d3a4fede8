package savedir

import (
	"errors"
	"fmt"
	"os"
	"path"
	"syscall"
)

// ErrChanged is wrapped if the program continued writing after its save had seemed complete.
var ErrChanged = errors.New("changed after the save had settled; save less often, or raise settle in the checkpoint block (gangd_checkpoint_settle in a Nomad job)")

// snapshotFile is one version of a file. Reading it fails if the program has replaced that version.
type snapshotFile struct {
	version
	name     string
	optional bool
	copyOf   string
	open     *os.File // nil unless it is held open
}

// use calls read while the file is open, and then closes it. It fails if the file has changed by then.
func (f *snapshotFile) use(d *Dir, read func() error) error {
	if f.open == nil {
		if err := f.openIn(d, false); err != nil {
			return err
		}
	}
	defer f.open.Close() // frees the space of a deleted file
	err := read()
	if changed := f.checkUnchanged(); changed != nil {
		return changed
	}
	if err != nil {
		return fmt.Errorf("save %s: %w", f.name, err)
	}
	return nil
}

// openIn opens the file. Unless anyVersion is true, it fails if the file has changed since the last scan.
func (f *snapshotFile) openIn(d *Dir, anyVersion bool) (err error) {
	f.open, err = d.Parent.OpenFile(path.Join(Base, f.name), os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a pipe
	if errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("%s %w", f.name, ErrChanged)
	}
	if err != nil {
		return err
	}
	info, err := f.open.Stat()
	if err == nil && d.Unprivileged && isPrivateToRoot(info) {
		err = fmt.Errorf("%s belongs to root, and the program may not read it; remove it from the checkpoint directory: %w", f.name, os.ErrPermission)
	}
	if err != nil {
		return errors.Join(err, f.open.Close())
	}
	if anyVersion && info.Mode().IsRegular() {
		f.version = versionOf(info)
	}
	if err := f.checkUnchanged(); err != nil {
		return errors.Join(err, f.open.Close())
	}
	return nil
}

func isPrivateToRoot(info os.FileInfo) bool {
	return info.Sys().(*syscall.Stat_t).Uid == 0 && info.Mode()&0o004 == 0
}

// checkUnchanged fails if the open file has been overwritten. A log may have grown.
func (f *snapshotFile) checkUnchanged() error {
	info, err := f.open.Stat()
	if err != nil {
		return err
	}
	v := versionOf(info)
	grownLog := f.optional && v.file == f.file && v.bytes > f.bytes
	if !grownLog && !v.sameContent(f.version) {
		return fmt.Errorf("%s %w", f.name, ErrChanged)
	}
	return nil
}
