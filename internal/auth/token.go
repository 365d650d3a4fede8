package auth

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base32"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Role is what the holder of a token may do.
type Role string

// The roles.
const (
	// Operator may do everything on HTTP.
	Operator Role = "operator"
	// Viewer reads the state of the cluster and of all gangs, but not tenants' content.
	Viewer Role = "viewer"
	// Tenant sees and touches the gangs of one tenant, and no others.
	Tenant Role = "tenant"
	// Node speaks for a node on the link, and is nobody on HTTP.
	Node Role = "node"
)

// Token is one as operators see it, and whoever came with it. Its secret is known
// to its holder alone.
type Token struct {
	// ID names it in logs and lists; it is no secret.
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
	Role Role   `json:"role"`
	// Tenant is whose gangs a tenant's token is for.
	Tenant string `json:"tenant,omitempty"`
	// Scope restricts a tenant's token. Record stores it within the role.
	Scope Scope `json:"-"`
	// Node is the node that a node's token speaks for, by its name or ID in Nomad;
	// where it is empty, any.
	Node string `json:"node,omitempty"`
	// Made and Expires are in Unix milliseconds; one with Expires 0 does not.
	Made    int64 `json:"made_ms,omitempty"`
	Expires int64 `json:"expires_ms,omitempty"`
}

// Submitter is how gangs record the token's holder.
func (t Token) Submitter() string { return cmp.Or(t.Name, t.ID) }

// Expired reports whether the token's time is over.
func (t Token) Expired(now time.Time) bool {
	return t.Expires != 0 && now.UnixMilli() >= t.Expires
}

// Validate returns a *gang.RefusedError where the token makes no sense.
func (t Token) Validate() error {
	switch {
	case t.Role != Operator && t.Role != Viewer && t.Role != Tenant && t.Role != Node:
		return gang.RefuseField("role", "invalid role %q: must be %s, %s, %s or %s", t.Role, Operator, Viewer, Tenant, Node)
	case t.Role == Tenant && !gang.IsLabel(t.Tenant):
		return gang.RefuseField("tenant", "a tenant token requires a valid tenant name, got %q", t.Tenant)
	case t.Role != Tenant && t.Tenant != "":
		return gang.RefuseField("tenant", "a token with role %s cannot have a tenant", t.Role)
	case t.Role != Node && t.Node != "":
		return gang.RefuseField("node", "a token with role %s cannot have a node", t.Role)
	case t.Node != "" && !gang.IsLabel(t.Node):
		return gang.RefuseField("node", "invalid node name %q", t.Node)
	case t.Name != "" && !gang.IsLabel(t.Name):
		return gang.RefuseField("name", "%q is not a valid name: use up to %d letters, digits, '.', '_', '-' and '/'", t.Name, gang.MaxLabelLen)
	case t.Expires != 0 && t.Expires <= t.Made:
		return gang.RefuseField("expires_ms", "the token's expiry must be after its creation")
	}
	return t.Scope.validate(t.Role)
}

// Record is what Consul keeps of a token under tokens/<id>. From Salt and Hash
// nobody finds the secret: it has 256 random bits, so that a fast hash will do.
type Record struct {
	Version int `json:"v"`
	Token
	Salt []byte `json:"salt"`
	Hash []byte `json:"hash"`
}

// Lengths in bytes. A secret's text is its token's ID and the random bytes, so that
// one look finds the record.
const (
	idBytes     = 5
	secretBytes = 32
	saltBytes   = 16
	// RandomBytes is what New needs.
	RandomBytes = idBytes + secretBytes + saltBytes
)

// secretPrefix lets people, and programs that look for secrets in the wrong places,
// see what it is.
const secretPrefix = "gangd_"

var encoding = base32.HexEncoding.WithPadding(base32.NoPadding)

func encode(b []byte) string { return strings.ToLower(encoding.EncodeToString(b)) }

// New makes a token with its record and its secret, which is nowhere else.
func New(t Token, random [RandomBytes]byte) (r Record, secret string) {
	id, rest := random[:idBytes], random[idBytes:]
	t.ID = encode(id)
	words := encode(rest[:secretBytes])
	r = Record{Version: gang.SchemaVersion, Token: t, Salt: slices.Clone(rest[secretBytes:])}
	r.Hash = hashOf(r.Salt, words)
	return r, secretPrefix + t.ID + "_" + words
}

func hashOf(salt []byte, words string) []byte {
	sum := sha256.Sum256(append(slices.Clone(salt), words...))
	return sum[:]
}

var secretRule = regexp.MustCompile(fmt.Sprintf(`^%s([0-9a-v]{%d})_([0-9a-v]{%d})$`,
	secretPrefix, encoding.EncodedLen(idBytes), encoding.EncodedLen(secretBytes)))

// parse takes a secret apart.
func parse(secret string) (id, words string, ok bool) {
	if m := secretRule.FindStringSubmatch(secret); m != nil {
		return m[1], m[2], true
	}
	return "", "", false
}

// Key is where a token lies.
func Key(id string) string { return "tokens/" + id }

// Decode reads a token's record; its errors are those of gang.Decode.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	return r, gang.Decode(key, value, r, r.damage)
}

func (r *Record) damage(key string) error {
	if Key(r.ID) != key {
		return fmt.Errorf("record belongs to token %q", r.ID)
	}
	if len(r.Salt) != saltBytes || len(r.Hash) != sha256.Size {
		return errors.New("missing salt or hash")
	}
	return r.Validate()
}

// Errors of Table.Check and of those who ask it.
var (
	// ErrUnknown says no more than that: who guesses learns nothing.
	ErrUnknown = errors.New("the token is not valid: it may be mistyped, revoked or expired")
	// ErrMissing is for those who came without a token.
	ErrMissing = errors.New("a token is required")
	// ErrNoToken is wrapped where there is no token of the ID that was asked for.
	ErrNoToken = errors.New("no such token")
)

// Table is all tokens at one time. It never changes.
type Table struct{ byID map[string]Record }

// NewTable makes the table of the records.
func NewTable(records []Record) Table {
	t := Table{byID: make(map[string]Record, len(records))}
	for _, r := range records {
		t.byID[r.ID] = r
	}
	return t
}

// nobody is compared with where there is no record, so that the time of the answer
// does not tell which IDs there are.
var nobody = Record{Salt: make([]byte, saltBytes), Hash: make([]byte, sha256.Size)}

// Check returns the token of a secret, or ErrUnknown.
func (t Table) Check(secret string, now time.Time) (Token, error) {
	id, words, ok := parse(secret)
	if !ok {
		return Token{}, ErrUnknown
	}
	r, known := t.byID[id]
	if !known {
		r = nobody
	}
	if subtle.ConstantTimeCompare(hashOf(r.Salt, words), r.Hash) != 1 || !known || r.Expired(now) {
		return Token{}, ErrUnknown
	}
	return r.Token, nil
}

// IsSecret reports whether the text has the form of a secret.
func IsSecret(text string) bool {
	_, _, ok := parse(text)
	return ok
}

// Stands reports whether a token that was good once still is.
func (t Table) Stands(token Token, now time.Time) bool {
	r, known := t.byID[token.ID]
	return known && r.Token == token && !r.Expired(now)
}

// Sorted lists tokens as operators read them: by role, then by the time at which
// they were made.
func Sorted(tokens []Token) []Token {
	slices.SortFunc(tokens, func(a, b Token) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Made, b.Made), cmp.Compare(a.ID, b.ID))
	})
	return tokens
}

var secretInText = regexp.MustCompile(fmt.Sprintf(`%s([0-9a-v]{%d})_[0-9a-zA-Z]*`, secretPrefix, encoding.EncodedLen(idBytes)))

// Hide takes secrets out of a text that goes into a log, as where somebody put one into
// an address.
func Hide(text string) string { return secretInText.ReplaceAllString(text, secretPrefix+"${1}_...") }
