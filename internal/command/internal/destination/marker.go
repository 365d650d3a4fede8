package destination

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
)

// MarkerName is the name of the file that marks the top directory of a download.
const MarkerName = ".gangd-download"

// Marker is the content of that file.
type Marker struct {
	// ID is the gang or array whose files the directory holds.
	ID string `json:"id"`
	// Existed means that the user created the directory, and the first download found it empty.
	Existed bool `json:"existed,omitempty"`
	// MovedAside means that a later download has taken this one's place.
	MovedAside bool `json:"moved_aside,omitempty"`
	// Code means that the directory holds a gang's project. The user may work in it, so no download takes its place.
	Code bool `json:"code,omitempty"`
}

// validID matches the IDs that can be part of a file name.
var validID = regexp.MustCompile(`^[\w.-]{1,100}$`)

// IsDownload reports whether dir is the top directory of a download, or of one that was moved aside.
func IsDownload(dir string) bool {
	info, err := os.Lstat(filepath.Join(dir, MarkerName))
	return err == nil && info.Mode().IsRegular()
}

// ReadMarker returns the marker of dir, and whether dir is a download. A damaged marker has the ID "unknown".
func ReadMarker(dir string) (Marker, bool) {
	if !IsDownload(dir) {
		return Marker{}, false
	}
	var m Marker
	content, err := os.ReadFile(filepath.Join(dir, MarkerName))
	if err != nil || json.Unmarshal(content, &m) != nil || !validID.MatchString(m.ID) {
		return Marker{ID: "unknown"}, true
	}
	return m, true
}

// MarkAsCode records that a download is a gang's project.
func MarkAsCode(dir string) error {
	m, _ := ReadMarker(dir) // dir has just been published
	m.Code = true
	return m.write(dir)
}

// write gives dir this marker.
func (m Marker) write(dir string) error {
	content, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, MarkerName), append(content, '\n'), 0o644)
}
