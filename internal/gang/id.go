package gang

import (
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"regexp"
	"strings"
)

// ID identifies a gang. It is the gang's name, a dash, and a unique suffix of eight characters, such as "sea-k3v9qd2m".
type ID string

// LaneID identifies a lane. It is derived from the gang, attempt and member for which the lane was opened, so opening
// a lane is idempotent.
type LaneID string

// NewID returns a gang's ID, given its name and the result of Unique.
func NewID(name string, unique [5]byte) ID { return ID(name + "-" + encodeID(unique[:])) }

// SeqStep is the minimum distance between the Seqs of two submitted gangs. A Seq is a time in microseconds.
const SeqStep = 1 << 10

// Unique maps a gang's Seq to five bytes that no other gang gets within 35 years.
//
// Random bytes would collide. After three months at 50,000 gangs an hour, the archive has a hundred million gangs.
// One new gang in ten thousand would then get the same 40 bits as an archived gang, and its user would see that
// gang's result.
func Unique(seq uint64) (out [5]byte) {
	// Multiplying by an odd factor permutes the numbers below 2^40, and spreads consecutive ones apart.
	const scatter = 0x9e3779b97f4a7c15
	var all [8]byte
	binary.BigEndian.PutUint64(all[:], seq/SeqStep*scatter)
	copy(out[:], all[3:])
	return out
}

// ParseID returns an error unless text is an ID that NewID can return for a valid name.
func ParseID(text string) (ID, error) {
	dash := len(text) - UniqueLen - 1
	if dash < 1 || text[dash] != '-' || !validName(text[:dash]) || !uniqueRule.MatchString(text[dash+1:]) {
		return "", fmt.Errorf("invalid gang ID %q: expected a form like sea-k3v9qd2m", text)
	}
	return ID(text), nil
}

// UniqueLen is the length of an ID's unique suffix.
const UniqueLen = 8

var uniqueRule = regexp.MustCompile(`^[0-9a-v]*$`)

func encodeID(b []byte) string {
	return strings.ToLower(base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(b))
}

// Name returns an ID without its unique suffix.
func (id ID) Name() string { return string(id[:max(0, len(id)-UniqueLen-1)]) }

// LanePrefix begins the ID of every job that gangd registers in Nomad.
const LanePrefix = "gangd."

// LaneJobID returns the ID of a lane's parameterized job in Nomad. It names the template, the node and the lane.
func LaneJobID(template, node string, lane LaneID) string {
	return LanePrefix + template + "." + node[:min(8, len(node))] + "." + string(lane)
}
