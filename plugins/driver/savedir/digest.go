package savedir

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"slices"
)

// These bound the reading in one scan. They are meant to cover configuration files and tokenizers.
const (
	maxDigestFiles = 256
	maxDigestBytes = 32 << 20
)

// compareContents sets identical for the changes that rewrote a file with the same content. It
// reads the smallest files, and the others count as different.
func compareContents(changes []change) {
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.entry.bytes, b.entry.bytes) })
	files, bytes := 0, int64(0)
	for i, c := range changes {
		// A file with a rank's number has no other writer.
		if !c.entry.mode.IsRegular() || c.parsed.stem != c.parsed.slot {
			continue
		}
		digest := ""
		if files, bytes = files+1, bytes+c.entry.bytes; files <= maxDigestFiles && bytes <= maxDigestBytes {
			digest = c.dir.digest(c.name)
		}
		changes[i].identical, c.entry.digest = digest != "" && digest == c.entry.digest, digest
	}
}

// digest returns the SHA-256 of a file, or "" if it cannot be read as the last scan found it.
func (d *Dir) digest(name string) string {
	file := snapshotFile{version: d.entries[name].version, name: name}
	if d.Parent == nil || file.openIn(d.Parent, false) != nil {
		return ""
	}
	defer file.open.Close()
	hash := sha256.New()
	if _, err := io.CopyN(hash, file.open, file.bytes); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}
