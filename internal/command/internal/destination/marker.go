package destination

import (
	"os"
	"path/filepath"
)

// MarkerName is the name of the file that marks the top directory of a download.
const MarkerName = ".gangd-download"

// IsDownload reports whether dir is the top directory of a download, or of one that was moved aside.
func IsDownload(dir string) bool {
	info, err := os.Lstat(filepath.Join(dir, MarkerName))
	return err == nil && info.Mode().IsRegular()
}
