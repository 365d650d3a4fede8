package savedir

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"regexp"
	"slices"
)

// These bound the reading in one scan. They are meant to cover configuration files and tokenizers.
const (
	maxDigestFiles = 256
	maxDigestBytes = 32 << 20
)

// endsInNumber matches a name that may be that of a shard, even if its content never changes.
var endsInNumber = regexp.MustCompile(`[0-9](\.[A-Za-z][A-Za-z0-9]*)*$`)

// compareContents sets identical for the changes that rewrote a file with the same content. It
// reads the smallest files, and the others count as different.
func compareContents(changes []change) {
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.entry.bytes, b.entry.bytes) })
	files, bytes := 0, int64(0)
	for i, c := range changes {
		if !c.entry.mode.IsRegular() || c.parsed.stem != c.parsed.slot { // it may be a shard
			continue
		}
		digest := ""
		if files, bytes = files+1, bytes+c.entry.bytes; files <= maxDigestFiles && bytes <= maxDigestBytes {
			digest = c.dir.digest(c.name)
		}
		changes[i].identical = c.dir.replaceDigest(c.name, digest)
	}
}

// digest returns the SHA-256 of a file, or "" if it cannot be read as the last scan found it.
func (d *Dir) digest(name string) string {
	file := snapshotFile{version: d.entries[name].version, name: name}
	if d.Parent == nil || file.openIn(d, false) != nil {
		return ""
	}
	defer file.open.Close()
	hash := sha256.New()
	if _, err := io.CopyN(hash, file.open, file.bytes); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// replaceDigest reports whether a path had the same known digest before, even if it was deleted in between.
func (d *Dir) replaceDigest(name, digest string) (same bool) {
	if d.digests == nil {
		d.digests = make(map[string]string)
	}
	if len(d.digests) > 2*len(d.entries)+maxDigestFiles {
		maps.DeleteFunc(d.digests, func(name, _ string) bool { return d.entries[name] == nil })
	}
	same, d.digests[name] = digest != "" && digest == d.digests[name], digest
	return same
}
