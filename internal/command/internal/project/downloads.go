package project

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/command/internal/destination"
)

// isLeftOut reports whether an entry of dir is in a download or is one, even if git tracks it. It records the downloads
// that it finds. name is relative to dir, and has a trailing slash if the entry may be a directory.
func (t *tree) isLeftOut(dir location, name string) bool {
	if destination.IsBookkeeping(filepath.Base(name)) {
		return true
	}
	parent := filepath.Dir(name)
	if parent == "." {
		return false
	}
	place := dir.join(parent)
	leftOut, known := t.leftOutDirs[place.name]
	if !known {
		leftOut = t.isLeftOut(dir, parent) || t.recordDownload(place)
		t.leftOutDirs[place.name] = leftOut
	}
	return leftOut
}

// recordDownload reports whether dir is a download, and records it if so.
func (t *tree) recordDownload(dir location) bool {
	marker, isDownload := destination.ReadMarker(dir.path)
	if !isDownload {
		return false
	}
	t.downloads[dir.name] = marker
	if marker.Existed { // the program may need the empty directory that its first run had
		t.dirs = append(t.dirs, dir.name)
	}
	return true
}

// downloadsNote returns a line that names the downloads that are left out, or "". It omits those that were moved aside.
func (t *tree) downloadsNote() string {
	var names []string
	for name, marker := range t.downloads {
		if !marker.MovedAside && !t.hasFiles[name] {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return fmt.Sprintf("left out  %s (downloaded; upload with %s)", shortList(names), t.IncludeName)
}

func shortList(items []string) string {
	if len(items) > maxEntriesShown {
		return fmt.Sprintf("%s and %d more", strings.Join(items[:maxEntriesShown], ", "), len(items)-maxEntriesShown)
	}
	return strings.Join(items, ", ")
}

// CheckArguments returns an error if a program's argument, or its value after "=", names something in a download that
// was left out. output is the directory that the command downloads to, or "".
func (a Archive) CheckArguments(arguments []string, output string) error {
	if a.tree == nil {
		return nil
	}
	for _, argument := range arguments {
		_, value, _ := strings.Cut(argument, "=")
		for _, name := range []string{filepath.Clean(argument), filepath.Clean(value)} {
			if download := a.tree.downloadOf(name); download != "" && a.tree.isMissingInput(name, download, output) {
				return fmt.Errorf("the command names %q, but %s is a download, and downloads are not uploaded.\n"+
					"If the program reads it, add it with %s. Otherwise list %s in .gitignore", name, download, a.tree.IncludeName, download)
			}
		}
	}
	return nil
}

// downloadOf returns the download that is or contains name, or "".
func (t *tree) downloadOf(name string) string {
	for ; filepath.IsLocal(name) && name != "."; name = filepath.Dir(name) {
		if _, found := t.downloads[name]; found {
			return name
		}
	}
	return ""
}

// isMissingInput reports whether a program that is given name would find it here, but not on a node. That does not
// matter if name is where results go: the command's output, or a path that the downloaded run has itself written.
func (t *tree) isMissingInput(name, download, output string) bool {
	info, err := os.Stat(filepath.Join(t.root, name))
	if err != nil || t.hasFiles[name] {
		return false
	}
	if outputInfo, err := os.Stat(output); err == nil && os.SameFile(info, outputInfo) {
		return false
	}
	_, err = os.Lstat(filepath.Join(t.root, download, name))
	return err != nil
}
