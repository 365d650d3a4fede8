package savedir

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
)

// These limit how much one scan reads for hashing. They are meant to cover configuration files and tokenizers.
const (
	maxDigestFiles = 256
	maxDigestBytes = 32 << 20
)

// digestBudget counts the files that are candidates for hashing, smallest first.
type digestBudget struct {
	files int
	bytes int64
}

// spend charges a file of this size to the budget, and reports whether it is within the limits.
func (b *digestBudget) spend(bytes int64) bool {
	b.files++
	b.bytes += bytes
	return b.files <= maxDigestFiles && b.bytes <= maxDigestBytes
}

// endsInNumber matches a name that may belong to a shard, even if the file's content never changes.
var endsInNumber = regexp.MustCompile(`[0-9](\.[A-Za-z][A-Za-z0-9]*)*$`)

// compareContents sets identical on the changes that rewrote a file with the same content. It reads only the smallest
// files, and the others count as different.
func compareContents(changes []change) {
	slices.SortFunc(changes, func(a, b change) int { return cmp.Compare(a.entry.bytes, b.entry.bytes) })
	var budget digestBudget
	for i, c := range changes {
		if !c.entry.mode.IsRegular() || c.parsed.stem != c.parsed.slot { // skip files that may be shards
			continue
		}
		digest := ""
		if budget.spend(c.entry.bytes) {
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
	return hashOf(file.open, file.bytes)
}

// hashOf returns the SHA-256 of the first bytes of r, or "" if they cannot be read.
func hashOf(r io.Reader, bytes int64) string {
	hash := sha256.New()
	if _, err := io.CopyN(hash, r, bytes); err != nil {
		return ""
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// isDigest reports whether a string is a SHA-256. It is false for the placeholder of a file that was restored from a
// local copy before it was hashed.
var isDigest = regexp.MustCompile(`^[0-9a-f]{64}$`).MatchString

// restoredDigests returns the SHA-256 of restored files, by path. Of the files that have only a placeholder, it
// hashes the smallest, and omits the others. The program must not have started.
func (d *Dir) restoredDigests(placements []placement) map[string]string {
	digests := make(map[string]string)
	var unhashed []placement
	for _, p := range placements {
		if isDigest(p.SHA256) {
			digests[p.Path] = p.SHA256
		} else if p.SHA256 != "" {
			unhashed = append(unhashed, p)
		}
	}
	slices.SortStableFunc(unhashed, func(a, b placement) int { return cmp.Compare(a.Bytes, b.Bytes) })
	var budget digestBudget
	for _, p := range unhashed {
		if !budget.spend(p.Bytes) {
			break
		}
		f, err := d.files.Open(path.Join(Base, p.Path))
		if err != nil {
			continue
		}
		digests[p.Path] = hashOf(f, p.Bytes)
		f.Close()
	}
	return digests
}

// replaceDigest records a path's digest, and reports whether the path had the same known digest before, even if it
// was deleted in between.
func (d *Dir) replaceDigest(name, digest string) (same bool) {
	if len(d.digests) > 2*len(d.entries)+maxDigestFiles {
		maps.DeleteFunc(d.digests, func(name, _ string) bool { return d.entries[name] == nil })
	}
	same = digest != "" && digest == d.digests[name]
	d.digests[name] = digest
	return same
}
