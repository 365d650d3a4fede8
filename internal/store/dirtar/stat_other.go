//go:build !linux

package dirtar

import (
	"io/fs"
	"os"
)

// changeTime is needed only on nodes, which run Linux.
func changeTime(fs.FileInfo) int64 { return 0 }

func owner(fs.FileInfo) int { return -1 }

func isOverlayRecord(*os.Root, string, fs.FileInfo) bool { return false }

func inode(fs.FileInfo) uint64 { return 0 }
