package allocdir

import (
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// These limits keep the sum that Size computes from overflowing.
const (
	maxSizedEntries = 1 << 16
	maxSizedDepth   = 32
	maxSizedFile    = 1 << 42
)

// Size returns the total size in bytes of the files below base/name. Like RemoveAll, it follows no symbolic links.
// Sparse files count in full, since their holes can be filled at any time.
func Size(base, name string) (int64, error) {
	dir, err := Open(base, name)
	if err != nil {
		return 0, err
	}
	defer dir.Close()
	var s sizer
	err = s.add(dir, 1)
	return s.bytes, err
}

type sizer struct {
	bytes   int64
	entries int
}

func (s *sizer) add(dir *os.File, depth int) error {
	for {
		names, err := dir.Readdirnames(namesPerRead)
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		s.entries += len(names)
		if s.entries > maxSizedEntries || depth > maxSizedDepth {
			return fmt.Errorf("it has more than %d entries or %d levels", maxSizedEntries, maxSizedDepth)
		}
		for _, name := range names {
			if err := ignoreMissing(s.addEntry(dir, name, depth)); err != nil {
				return err
			}
		}
	}
}

func (s *sizer) addEntry(parent *os.File, name string, depth int) error {
	var stat unix.Stat_t
	if err := unix.Fstatat(int(parent.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		s.bytes += min(stat.Size, maxSizedFile)
	case unix.S_IFDIR:
		dir, err := openChild(parent, name)
		if err != nil {
			return err
		}
		defer dir.Close()
		return s.add(dir, depth+1)
	}
	return nil
}
