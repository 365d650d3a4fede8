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

// Role determines what the holder of a token may do.
type Role string

// The valid values of Role.
const (
	// Operator has full access to the HTTP API.
	Operator Role = "operator"
	// Viewer reads the state of the cluster and of all gangs, but not tenants' content.
	Viewer Role = "viewer"
	// Tenant can read and modify the gangs of one tenant only.
	Tenant Role = "tenant"
	// Node authenticates a node on the link. It has no access to the HTTP API.
	Node Role = "node"
)

// Token holds a token's public metadata. Operators see it in listings, and it identifies the caller of an
// authenticated request. It never contains the secret, which only the token's holder knows.
type Token struct {
	// ID identifies the token in logs and listings. It is not secret.
	ID   string `json:"id"`
	Name string `json:"name,omitempty"`
	Role Role   `json:"role"`
	// Tenant is the tenant whose gangs a tenant token can access.
	Tenant string `json:"tenant,omitempty"`
	// Scope restricts a tenant's token. Record stores it within the role.
	Scope Scope `json:"-"`
	// Node restricts a node token to one node, given by its Nomad name or ID. If it is empty, any node may use the token.
	Node string `json:"node,omitempty"`
	// Created and Expires are in Unix milliseconds. Expires is 0 if the token never expires.
	Created int64 `json:"made_ms,omitempty"`
	Expires int64 `json:"expires_ms,omitempty"`
}

// Submitter returns the name under which gangs record the token's holder.
func (t Token) Submitter() string { return cmp.Or(t.Name, t.ID) }

// Expired reports whether the token has expired.
func (t Token) Expired(now time.Time) bool {
	return t.Expires != 0 && now.UnixMilli() >= t.Expires
}

// Validate returns a *gang.RefusedError if the token's fields are invalid.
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
	case t.Expires != 0 && t.Expires <= t.Created:
		return gang.RefuseField("expires_ms", "the token's expiry must be after its creation")
	}
	return t.Scope.validate(t.Role)
}

// Record is a token as stored in Consul under tokens/<id>. The secret cannot be recovered from Salt and Hash. It has
// 256 random bits, so a fast hash is sufficient.
type Record struct {
	Version int `json:"v"`
	Token
	Salt []byte `json:"salt"`
	Hash []byte `json:"hash"`
}

// Lengths in bytes. A secret contains its token's ID as well as the random bytes, so that a single lookup finds the record.
const (
	idBytes     = 5
	secretBytes = 32
	saltBytes   = 16
	// RandomBytes is the number of random bytes that New needs.
	RandomBytes = idBytes + secretBytes + saltBytes
)

// secretPrefix makes a secret recognizable to people and to secret scanners.
const secretPrefix = "gangd_"

var encoding = base32.HexEncoding.WithPadding(base32.NoPadding)

func encode(b []byte) string { return strings.ToLower(encoding.EncodeToString(b)) }

// New creates a token, and returns its record and its secret. The secret is not stored anywhere.
func New(t Token, random [RandomBytes]byte) (r Record, secret string) {
	id, rest := random[:idBytes], random[idBytes:]
	t.ID = encode(id)
	randomPart := encode(rest[:secretBytes])
	r = Record{Version: gang.SchemaVersion, Token: t, Salt: slices.Clone(rest[secretBytes:])}
	r.Hash = hashOf(r.Salt, randomPart)
	return r, secretPrefix + t.ID + "_" + randomPart
}

func hashOf(salt []byte, randomPart string) []byte {
	sum := sha256.Sum256(append(slices.Clone(salt), randomPart...))
	return sum[:]
}

var secretPattern = regexp.MustCompile(fmt.Sprintf(`^%s([0-9a-v]{%d})_([0-9a-v]{%d})$`,
	secretPrefix, encoding.EncodedLen(idBytes), encoding.EncodedLen(secretBytes)))

// parseSecret splits a secret into the token's ID and the random part.
func parseSecret(secret string) (id, randomPart string, ok bool) {
	if m := secretPattern.FindStringSubmatch(secret); m != nil {
		return m[1], m[2], true
	}
	return "", "", false
}

// Key returns the store key of a token's record.
func Key(id string) string { return "tokens/" + id }

// Decode parses a token's record. It returns the same errors as gang.Decode.
func Decode(key string, value []byte) (*Record, error) {
	r := new(Record)
	return r, gang.Decode(key, value, r, r.validateStored)
}

func (r *Record) validateStored(key string) error {
	if Key(r.ID) != key {
		return fmt.Errorf("record belongs to token %q", r.ID)
	}
	if len(r.Salt) != saltBytes || len(r.Hash) != sha256.Size {
		return errors.New("missing salt or hash")
	}
	return r.Validate()
}

// Errors returned by Table.Check and its callers.
var (
	// ErrUnknown deliberately omits why the token is invalid, so that guessing secrets reveals nothing.
	ErrUnknown = errors.New("the token is not valid: it may be mistyped, revoked or expired")
	// ErrMissing is returned for a request without a token.
	ErrMissing = errors.New("a token is required")
	// ErrNoToken is wrapped if no token has the requested ID.
	ErrNoToken = errors.New("no such token")
)

// Table is an immutable snapshot of all tokens.
type Table struct{ byID map[string]Record }

// NewTable returns a table of the given records.
func NewTable(records []Record) Table {
	t := Table{byID: make(map[string]Record, len(records))}
	for _, r := range records {
		t.byID[r.ID] = r
	}
	return t
}

// dummyRecord is compared with a secret whose ID is unknown, so that response times do not reveal which IDs exist.
var dummyRecord = Record{Salt: make([]byte, saltBytes), Hash: make([]byte, sha256.Size)}

// Check returns the token that the secret belongs to, or ErrUnknown.
func (t Table) Check(secret string, now time.Time) (Token, error) {
	id, randomPart, ok := parseSecret(secret)
	if !ok {
		return Token{}, ErrUnknown
	}
	r, known := t.byID[id]
	if !known {
		r = dummyRecord
	}
	if subtle.ConstantTimeCompare(hashOf(r.Salt, randomPart), r.Hash) != 1 || !known || r.Expired(now) {
		return Token{}, ErrUnknown
	}
	return r.Token, nil
}

// IsSecret reports whether the text has the form of a secret.
func IsSecret(text string) bool {
	_, _, ok := parseSecret(text)
	return ok
}

// StillValid reports whether a token that was accepted earlier still exists, is unchanged and has not expired.
func (t Table) StillValid(token Token, now time.Time) bool {
	r, known := t.byID[token.ID]
	return known && r.Token == token && !r.Expired(now)
}

// Sorted sorts tokens in place for display, by role and then by creation time, and returns them.
func Sorted(tokens []Token) []Token {
	slices.SortFunc(tokens, func(a, b Token) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), cmp.Compare(a.Created, b.Created), cmp.Compare(a.ID, b.ID))
	})
	return tokens
}

var secretInText = regexp.MustCompile(fmt.Sprintf(`%s([0-9a-v]{%d})_[0-9a-zA-Z]*`, secretPrefix, encoding.EncodedLen(idBytes)))

// Redact removes secrets from text before it is logged, for example from a URL that contains one.
func Redact(text string) string { return secretInText.ReplaceAllString(text, secretPrefix+"${1}_...") }
