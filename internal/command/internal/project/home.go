package project

import (
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
)

// ContainsHome reports whether dir is a home directory, or one of its parents. sudo changes HOME,
// so the homes of its caller and of the directory's owner count too.
func ContainsHome(dir string, getenv func(string) string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	homes := []string{getenv("HOME")}
	ownerID := strconv.Itoa(int(info.Sys().(*syscall.Stat_t).Uid))
	for _, id := range []string{ownerID, getenv("SUDO_UID")} {
		if account, err := user.LookupId(id); err == nil {
			homes = append(homes, account.HomeDir)
		}
	}
	return slices.ContainsFunc(homes, func(home string) bool { return isAtOrBelow(home, info) })
}

// isAtOrBelow reports whether path is dir or is inside it. It follows links, so /home/first is below /data if it links
// to /data/first.
func isAtOrBelow(path string, dir os.FileInfo) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	for ; ; path = filepath.Dir(path) {
		if info, err := os.Stat(path); err == nil && os.SameFile(info, dir) {
			return true
		}
		if target, err := filepath.EvalSymlinks(path); err == nil && target != path && isAtOrBelow(target, dir) {
			return true
		}
		if path == filepath.Dir(path) {
			return false
		}
	}
}
