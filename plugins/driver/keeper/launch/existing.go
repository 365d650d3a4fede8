package launch

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// maxSubdirs limits the entries that Subdirs reads.
const maxSubdirs = 1024

// Subdirs returns the names of the directories, symbolic links and volumes that the ranks will find in a directory.
// onVolume is true if the directory is itself on a volume, whose content is then unknown.
func (d *LaneDraft) Subdirs(dir string) (names []string, onVolume bool) {
	if !filepath.IsAbs(dir) {
		return nil, false
	}
	for _, target := range d.volumeTargets() {
		if strings.HasPrefix(dir+"/", target+"/") {
			return nil, true
		}
		if rest, isBelow := strings.CutPrefix(target, dir+"/"); isBelow {
			name, _, _ := strings.Cut(rest, "/")
			names = append(names, name)
		}
	}
	for _, entry := range d.readDir(dir) {
		if !entry.Type().IsRegular() {
			names = append(names, entry.Name())
		}
	}
	return names, false
}

// volumeTargets returns the paths at which the ranks see something else than the keeper or the image has.
func (d *LaneDraft) volumeTargets() (targets []string) {
	if d.Image == nil {
		for _, v := range d.Overrides.Destinations() {
			targets = append(targets, filepath.Join("/", v.Destination))
		}
		return targets
	}
	for _, b := range d.volumeBinds() {
		targets = append(targets, b.Target)
	}
	return targets
}

// readDir lists a directory of the image, or else of the host as the ranks' user.
func (d *LaneDraft) readDir(path string) (entries []fs.DirEntry) {
	if d.Image != nil {
		return d.Image.ReadDir(path, maxSubdirs)
	}
	_ = d.Task.User.Do(func() error { // the ranks cannot use a directory that this fails for
		dir, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if err != nil {
			return err
		}
		defer dir.Close()
		entries, err = dir.ReadDir(maxSubdirs)
		return err
	})
	return entries
}
