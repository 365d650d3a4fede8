package dirtar

import (
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func changeTime(info fs.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Ctim.Nano() }

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

func inode(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// isOverlayRecord reports whether an entry of an upper layer is a whiteout, or has only the attributes of a lower file.
func isOverlayRecord(dir *os.Root, name string, info fs.FileInfo) bool {
	if !info.Mode().IsRegular() {
		return info.Mode()&fs.ModeCharDevice != 0
	}
	f, err := dir.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = unix.Fgetxattr(int(f.Fd()), "trusted.overlay.metacopy", nil)
	return err == nil
}
