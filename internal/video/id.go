package video

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"regexp"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// ID identifies a video, such as "video_3o0im9bc6v1k2f8q0a5r7t4s9e".
type ID string

const idPrefix = "video_"

var idPattern = regexp.MustCompile(`^` + idPrefix + `[0-9a-v]{26}$`)

// ParseID validates text as an ID of the form that NewID returns.
func ParseID(text string) (ID, error) {
	if !idPattern.MatchString(text) {
		return "", fmt.Errorf("invalid video ID %.80q: expected %q followed by 26 characters", text, idPrefix)
	}
	return ID(text), nil
}

// NewID derives a video's ID from its tenant and idempotency key. The same pair always gives the same ID, so the
// video's record, in Consul or in the archive, is what marks the key as used. Without the secret, the ID reveals
// nothing about the key.
func NewID(secret gang.SealKey, tenant, key string) ID {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "video %d %s %s", len(tenant), tenant, key)
	return ID(idPrefix + strings.ToLower(base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(mac.Sum(nil)[:16])))
}

// suffix returns the ID without its prefix.
func (id ID) suffix() string { return strings.TrimPrefix(string(id), idPrefix) }

// GangID returns the ID of the video's first gang, which is usually its only one. The ID is fixed, so submitting the
// gang again cannot create another.
func (id ID) GangID() gang.ID { return id.gangID("") }

// SecondGangID returns the ID of the gang that renders the video again, after a rollout's candidate has failed.
func (id ID) SecondGangID() gang.ID { return id.gangID("-2") }

// GangIDs returns the IDs of all gangs that the video can have.
func (id ID) GangIDs() []gang.ID { return []gang.ID{id.GangID(), id.SecondGangID()} }

func (id ID) gangID(nameSuffix string) gang.ID {
	unique := id.suffix()
	split := len(unique) - gang.UniqueLen
	return gang.ID("video-" + unique[:split] + nameSuffix + "-" + unique[split:])
}

var gangIDPattern = regexp.MustCompile(`^video-([0-9a-v]{18})(?:-2)?-([0-9a-v]{8})$`)

// IsGangName reports whether name has the form reserved for the gangs of videos. Users cannot submit such a name.
func IsGangName(name string) bool {
	_, ok := FromGangID(gang.ID(name + "-" + strings.Repeat("0", gang.UniqueLen)))
	return ok
}

// FromGangID returns the video that a gang renders, or false if the gang is not a video's.
func FromGangID(id gang.ID) (ID, bool) {
	m := gangIDPattern.FindStringSubmatch(string(id))
	if m == nil {
		return "", false
	}
	return ID(idPrefix + m[1] + m[2]), true
}
