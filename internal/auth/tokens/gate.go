package tokens

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// pollInterval is how often the gate checks for expired tokens and rereads the operator token file.
	pollInterval = 500 * time.Millisecond
	// propagationTimeout is how long a new token may take to travel from the leader, through Consul, to this agent. A
	// well-formed secret that matches no token waits this long before it is rejected. maxWaiting limits the number of
	// waiting requests.
	propagationTimeout = time.Second
	maxWaiting         = 64
)

// operatorFileID is the ID of the token in the operator token file.
const operatorFileID = "operator-file"

// ErrRevoked is the cause with which a session is canceled when its token is no longer valid.
var ErrRevoked = errors.New("the token was revoked, or has expired")

// Gate authenticates the requests to one agent. It holds the current tokens and the open sessions, and cancels a
// session when its token becomes invalid. It is safe for concurrent use.
type Gate struct {
	path string // the operator token file
	log  hclog.Logger
	now  func() time.Time // time.Now, except in tests

	mu     sync.Mutex
	table  auth.Table
	loaded bool
	// hasTenants is true if a tenant has a token.
	hasTenants bool
	// changed is closed and replaced when table changes.
	changed      chan struct{}
	waiting      int
	operatorHash [sha256.Size]byte // hash of the secret in the operator token file
	sessions     map[*session]bool
}

// session is a long-running request, such as a stream, that must end when its token becomes invalid.
type session struct {
	token auth.Token
	// operatorHash is the hash of the operator secret at the time the session started.
	operatorHash [sha256.Size]byte
	cancel       context.CancelCauseFunc
}

// New returns a gate that accepts the bootstrap operator token in operatorFile. Set supplies all other tokens.
func New(operatorFile string, log hclog.Logger) (*Gate, error) {
	secret, err := ReadSecret(operatorFile)
	if err != nil {
		return nil, fmt.Errorf("auth.operator_token_file: %w", err)
	}
	return &Gate{
		path: operatorFile, log: log, now: time.Now, changed: make(chan struct{}),
		operatorHash: sha256.Sum256([]byte(secret)), sessions: make(map[*session]bool),
	}, nil
}

// Set replaces all tokens, and cancels the sessions of tokens that are no longer valid.
func (g *Gate) Set(records []auth.Record) {
	g.mu.Lock()
	g.table = auth.NewTable(records)
	g.loaded = true
	g.hasTenants = slices.ContainsFunc(records, func(r auth.Record) bool { return r.Role == auth.Tenant })
	close(g.changed)
	g.changed = make(chan struct{})
	g.mu.Unlock()
	g.cancelInvalidSessions()
}

// AdmitsTenants reports whether any tenant has a token.
func (g *Gate) AdmitsTenants() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hasTenants
}

// Run periodically rereads the operator token file and cancels the sessions of expired tokens, until ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for errText := ""; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		last := errText
		errText = g.readOperator()
		if errText != "" && errText != last {
			g.log.Error("failed to reload the operator token; keeping the previous one", "error", errText)
		}
		g.cancelInvalidSessions()
	}
}

// readOperator reloads the operator token file. It returns an error message, or "" on success.
func (g *Gate) readOperator() (errText string) {
	secret, err := ReadSecret(g.path)
	if err != nil {
		return err.Error()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.operatorHash = sha256.Sum256([]byte(secret))
	return ""
}

func (g *Gate) cancelInvalidSessions() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.now()
	for s := range g.sessions {
		if !g.stillValid(s, now) {
			s.cancel(ErrRevoked)
			delete(g.sessions, s)
		}
	}
}

// stillValid reports whether a session may continue. The caller holds mu.
func (g *Gate) stillValid(s *session, now time.Time) bool {
	if s.token.ID == operatorFileID {
		return s.operatorHash == g.operatorHash
	}
	return g.table.StillValid(s.token, now)
}

// Authenticate returns the token that the secret belongs to. Its errors wrap auth.ErrMissing, auth.ErrUnknown, or
// gang.ErrNotNow if the tokens have not been loaded yet.
func (g *Gate) Authenticate(ctx context.Context, secret string) (auth.Token, error) {
	if secret == "" {
		return auth.Token{}, auth.ErrMissing
	}
	hash := sha256.Sum256([]byte(secret))
	g.mu.Lock()
	isOperator := subtle.ConstantTimeCompare(hash[:], g.operatorHash[:]) == 1
	g.mu.Unlock()
	if isOperator {
		return auth.Token{ID: operatorFileID, Role: auth.Operator}, nil
	}
	if !auth.IsSecret(secret) {
		return auth.Token{}, auth.ErrUnknown
	}
	return g.awaitToken(ctx, secret)
}

// awaitToken checks a secret, and returns immediately if it is valid. Otherwise it waits, because the token may have
// just been created. A wrong secret waits equally long whether or not its ID exists.
func (g *Gate) awaitToken(ctx context.Context, secret string) (auth.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	mayWait := g.waiting < maxWaiting
	g.waiting++
	defer func() { g.waiting-- }()
	for {
		token, err := g.table.Check(secret, g.now())
		switch {
		case err == nil:
			return token, nil
		case mayWait && ctx.Err() == nil:
		case !g.loaded:
			return token, fmt.Errorf("the tokens have not been read from Consul yet: %w", gang.ErrNotNow)
		default:
			return token, err
		}
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		g.mu.Lock()
	}
}

// WatchToken returns a context that is canceled with the cause ErrRevoked once the token is no longer valid. The
// caller must call release when it is done.
func (g *Gate) WatchToken(ctx context.Context, token auth.Token) (watched context.Context, release func()) {
	ctx, end := context.WithCancelCause(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &session{token: token, operatorHash: g.operatorHash, cancel: end}
	if !g.stillValid(s, g.now()) { // revoked since it was authenticated
		end(ErrRevoked)
		return ctx, func() {}
	}
	g.sessions[s] = true
	return ctx, func() {
		end(nil)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.sessions, s)
	}
}
