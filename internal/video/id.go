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

// ID names a video, e.g. "video_3o0im9bc6v1k2f8q0a5r7t4s9e".
type ID string

const idPrefix = "video_"

var idRule = regexp.MustCompile(`^` + idPrefix + `[0-9a-v]{26}$`)

// ParseID takes what NewID makes, and refuses all else.
func ParseID(text string) (ID, error) {
	if !idRule.MatchString(text) {
		return "", fmt.Errorf("invalid video ID %.80q: expected %q followed by 26 characters", text, idPrefix)
	}
	return ID(text), nil
}

// NewID makes the ID of the video that a tenant asks for under a key of its choice: the same for
// the same, so that the video's record, wherever it lies, is what says that the key is taken. It
// says nothing of the key to who does not have the secret.
func NewID(secret gang.SealKey, tenant, key string) ID {
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "video %d %s %s", len(tenant), tenant, key)
	return ID(idPrefix + strings.ToLower(base32.HexEncoding.WithPadding(base32.NoPadding).EncodeToString(mac.Sum(nil)[:16])))
}

// unique is what tells it from others.
func (id ID) unique() string { return strings.TrimPrefix(string(id), idPrefix) }

// GangID is the ID of the gang that makes a video, and says which video that is: a gang that is
// asked for again is the one that is there.
func (id ID) GangID() gang.ID {
	unique := id.unique()
	return gang.ID(id.GangName() + "-" + unique[len(unique)-gang.UniqueLen:])
}

// GangName is the name of that gang.
func (id ID) GangName() string {
	unique := id.unique()
	return "video-" + unique[:len(unique)-gang.UniqueLen]
}

var gangRule = regexp.MustCompile(`^video-([0-9a-v]{18})-([0-9a-v]{8})$`)

// IsGangName reports whether gangs of that name make videos. Users give it to none.
func IsGangName(name string) bool {
	_, is := OfGang(gang.ID(name + "-" + strings.Repeat("0", gang.UniqueLen)))
	return is
}

// OfGang returns the video that a gang is named after, and makes.
func OfGang(id gang.ID) (ID, bool) {
	m := gangRule.FindStringSubmatch(string(id))
	if m == nil {
		return "", false
	}
	return ID(idPrefix + m[1] + m[2]), true
}
