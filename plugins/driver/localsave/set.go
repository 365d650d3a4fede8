package localsave

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/savedir"
)

// indexName is the index file, which exists once a set is complete. The set's other files are named by their position
// in Set.Files.
const indexName = "index"

// placeholderPrefix is the prefix of the placeholder that replaces a file's SHA-256 until its upload.
const placeholderPrefix = "local/"

// Set is the index of a directory of checkpoint files.
type Set struct {
	Dir string `json:"-"`
	// BootID is the host's boot ID when the set was created.
	BootID string `json:"boot_id"`
	Files  []File `json:"files"`
	// Save is nil if the set holds only copies.
	Save *Save `json:"save,omitempty"`
}

// File is a regular file of a Set.
type File struct {
	Rank  int    `json:"rank"`
	Path  string `json:"path"`
	Bytes int64  `json:"bytes"`
	// Modified is in Unix nanoseconds.
	Modified int64 `json:"modified"`
	// IDs are the values of checkpoint.Content.SHA256 that identify the file: a placeholder, its hash, or both.
	IDs []string `json:"ids"`
}

// Save is a member's part of a local save.
type Save struct {
	Point checkpoint.Point `json:"point"`
	// At is when the save was made, in Unix milliseconds.
	At     int64               `json:"at"`
	Member savedir.Member      `json:"member"`
	Plan   checkpoint.PartPlan `json:"plan"`
}

// Members returns the number of the gang's members.
func (s *Save) Members() int { return s.Member.World / s.Member.Ranks }

// Exists reports whether a directory holds a complete set.
func Exists(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, indexName))
	return err == nil
}

// Open reads the index of a set.
func Open(dir string) (*Set, error) {
	content, err := os.ReadFile(filepath.Join(dir, indexName))
	if err != nil {
		return nil, err
	}
	s := &Set{Dir: dir}
	return s, json.Unmarshal(content, s)
}

func (s *Set) writeIndex() error {
	next := filepath.Join(s.Dir, indexName+".next")
	if err := os.WriteFile(next, gang.Encode(s), 0o600); err != nil {
		return err
	}
	return os.Rename(next, filepath.Join(s.Dir, indexName))
}

// Discard removes the index, so that the directory is no longer a set.
func (s *Set) Discard() error { return os.Remove(filepath.Join(s.Dir, indexName)) }

// IsFromCurrentBoot reports whether the set was created since the host last booted. Otherwise a crash may have
// truncated the files, and a restore would not notice, because it does not read them.
func (s *Set) IsFromCurrentBoot() bool { return s.BootID == link.BootID() }

func (s *Set) linkedFileAt(i int) linkedFile {
	return linkedFile{s.Files[i], filepath.Join(s.Dir, strconv.Itoa(i))}
}

// Bytes returns the total size of the set's files.
func (s *Set) Bytes() (total int64) {
	for _, f := range s.Files {
		total += f.Bytes
	}
	return total
}

// matches reports whether a file on the disk is the indexed version.
func (f File) matches(info os.FileInfo) bool {
	return info.Size() == f.Bytes && info.ModTime().UnixNano() == f.Modified
}

func (f File) isVersionOf(open *os.File) bool {
	info, err := open.Stat()
	return err == nil && f.matches(info)
}

// isIntact reports whether the link still leads to the indexed version.
func (f linkedFile) isIntact() bool {
	info, err := os.Lstat(f.path)
	return err == nil && f.matches(info)
}

// needsUpload reports whether the file has yet to be uploaded.
func (f File) needsUpload() bool {
	return len(f.IDs) == 1 && strings.HasPrefix(f.IDs[0], placeholderPrefix)
}

func placeholder(p checkpoint.Point, f checkpoint.File) string {
	return fmt.Sprintf("%s%d-%d/%d/%s", placeholderPrefix, p.Attempt, p.Step, f.Rank, f.Path)
}

// IsOnlyLocal reports whether a file is listed as one that has yet to be uploaded.
func IsOnlyLocal(f checkpoint.File) bool { return strings.HasPrefix(f.SHA256, placeholderPrefix) }
