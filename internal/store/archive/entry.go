package archive

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path"
	"strconv"
	"strings"
)

// entry is an index entry. It is stored as the key of an empty object, so a listing can filter
// without reading records.
type entry struct {
	seq uint64
	// accepted is in Unix milliseconds.
	accepted int64
	state    string
	tags     signature
	// array is the ID of the gang's array, if it has one.
	array string
	id    string
}

const (
	// Keys contain maxSeq minus the Seq, so that object stores list the newest entries first.
	maxSeq = 1<<56 - 1
	// A Seq, a record's sequence number, counts microseconds. These shifts group the entries by Seq: a folder spans
	// 3.2 days and a subfolder 9 minutes, which is 7,500 entries at 50,000 gangs an hour.
	folderShift, subfolderShift = 38, 29
)

// position returns the key prefix of the entries with the given Seq.
func position(seq uint64) string {
	inverted := maxSeq - min(seq, maxSeq)
	return fmt.Sprintf("%05x/%07x/%014x", inverted>>folderShift, inverted>>subfolderShift, inverted)
}

// key returns the entry's key, relative to a scope.
func (e entry) key() string {
	return fmt.Sprintf("%s.%x.%s.%x.%s.%s", position(e.seq), e.accepted, e.state, e.tags[:], e.array, e.id)
}

func parseEntry(key string) (e entry, ok bool) {
	fields := strings.Split(path.Base(key), ".")
	if len(fields) != 6 || len(fields[3]) != hex.EncodedLen(len(e.tags)) || len(fields[5]) < 2 {
		return e, false
	}
	inverted, seqErr := strconv.ParseUint(fields[0], 16, 56)
	accepted, acceptedErr := strconv.ParseInt(fields[1], 16, 64)
	_, tagsErr := hex.Decode(e.tags[:], []byte(fields[3]))
	e.seq = maxSeq - inverted
	e.accepted = accepted
	e.state = fields[2]
	e.array = fields[4]
	e.id = fields[5]
	return e, seqErr == nil && acceptedErr == nil && tagsErr == nil
}

// signature is a Bloom filter of a record's attributes. A false positive costs one read of the record. The rate is 1
// in 2,500 entries with five attributes, and 1 in 20 with 16 additional labels.
type signature [16]byte

func (s *signature) add(attribute, value string) {
	if value == "" {
		return
	}
	sum := sha256.Sum256([]byte(attribute + "=" + value))
	for _, bit := range sum[:4] {
		s[bit%128/8] |= 1 << (bit % 8)
	}
}

func (s *signature) contains(other *signature) bool {
	for i := range s {
		if s[i]&other[i] != other[i] {
			return false
		}
	}
	return true
}

// digest hashes arbitrary text into a valid key segment.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:12])
}

// indexFolder returns the folder that contains the scopes. A scope is a folder with the entries of one list.

func (c collection) indexFolder() string { return "index/" + c.name + "/" }

// tenantScope returns the scope of a tenant's records, or of all records if tenant is empty.
func (c collection) tenantScope(tenant string) string {
	if tenant == "" {
		return c.indexFolder() + "all/"
	}
	return c.indexFolder() + "tenant/" + digest(tenant) + "/"
}

// nameFolder returns the folder that has a scope for each tenant that has used the name.
func (c collection) nameFolder(name string) string {
	sum := digest(name)
	return c.indexFolder() + "name/" + sum[:2] + "/" + sum + "/"
}

func (c collection) nameScope(name, tenant string) string {
	return c.nameFolder(name) + digest(tenant) + "/"
}

// indexKeys returns the keys of an entry in all its scopes. name may be empty.
func (c collection) indexKeys(e entry, tenant, name string) []string {
	key := e.key()
	keys := []string{c.tenantScope("") + key, c.tenantScope(tenant) + key}
	if name != "" {
		keys = append(keys, c.nameScope(name, tenant)+key)
	}
	return keys
}
