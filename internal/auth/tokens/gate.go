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
	// lookEvery is how often the gate looks for tokens that have expired, and for a
	// change of the operator's file.
	lookEvery = 500 * time.Millisecond
	// newsTime is how long news of a token may take from the leader, through Consul,
	// to this agent: so long a secret is waited for that has the right form. maxWaiting
	// bounds those who wait.
	newsTime   = time.Second
	maxWaiting = 64
)

// fileID is the ID of the token in the operator's file.
const fileID = "operator-file"

// ErrRevoked ends what was opened with a token that no longer stands.
var ErrRevoked = errors.New("the token was revoked, or has expired")

// Gate is one agent's. It is safe for use by many goroutines.
type Gate struct {
	path string // of the first operator's token
	log  hclog.Logger
	now  func() time.Time // time.Now, but in tests

	mu     sync.Mutex
	table  auth.Table
	loaded bool
	// tenants is true if a tenant has a token.
	tenants bool
	// changed is closed and replaced when table changes.
	changed  chan struct{}
	waiting  int
	operator [sha256.Size]byte // the hash of what the file holds
	stays    map[*stay]bool
}

// stay is something that lasts as long as its token.
type stay struct {
	token auth.Token
	// operator is what the operator's file held when it began.
	operator [sha256.Size]byte
	end      context.CancelCauseFunc
}

// New makes a gate that knows the first operator's token, from its file. The others
// come with Set.
func New(operatorFile string, log hclog.Logger) (*Gate, error) {
	secret, err := ReadSecret(operatorFile)
	if err != nil {
		return nil, fmt.Errorf("auth.operator_token_file: %w", err)
	}
	return &Gate{
		path: operatorFile, log: log, now: time.Now, changed: make(chan struct{}),
		operator: sha256.Sum256([]byte(secret)), stays: make(map[*stay]bool),
	}, nil
}

// Set replaces all tokens, and ends what was opened with those that are gone.
func (g *Gate) Set(records []auth.Record) {
	g.mu.Lock()
	g.table = auth.NewTable(records)
	g.loaded = true
	g.tenants = slices.ContainsFunc(records, func(r auth.Record) bool { return r.Role == auth.Tenant })
	close(g.changed)
	g.changed = make(chan struct{})
	g.mu.Unlock()
	g.sendAway()
}

// AdmitsTenants reports whether any tenant has a token.
func (g *Gate) AdmitsTenants() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.tenants
}

// Run ends what was opened with tokens that expire, until ctx ends.
func (g *Gate) Run(ctx context.Context) error {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for fault := ""; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		last := fault
		fault = g.readOperator()
		if fault != "" && fault != last {
			g.log.Error("failed to reload the operator token; keeping the previous one", "error", fault)
		}
		g.sendAway()
	}
}

// readOperator takes in what the operator's file holds now.
func (g *Gate) readOperator() (fault string) {
	secret, err := ReadSecret(g.path)
	if err != nil {
		return err.Error()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.operator = sha256.Sum256([]byte(secret))
	return ""
}

func (g *Gate) sendAway() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.now()
	for s := range g.stays {
		if !g.stands(s, now) {
			s.end(ErrRevoked)
			delete(g.stays, s)
		}
	}
}

// stands reports whether a stay may go on. The caller holds mu.
func (g *Gate) stands(s *stay, now time.Time) bool {
	if s.token.ID == fileID {
		return s.operator == g.operator
	}
	return g.table.Stands(s.token, now)
}

// Enter returns the token of a secret. Its errors wrap auth.ErrMissing, auth.ErrUnknown,
// or gang.ErrNotNow while the tokens are not known yet.
func (g *Gate) Enter(ctx context.Context, secret string) (auth.Token, error) {
	if secret == "" {
		return auth.Token{}, auth.ErrMissing
	}
	hash := sha256.Sum256([]byte(secret))
	g.mu.Lock()
	operator := subtle.ConstantTimeCompare(hash[:], g.operator[:]) == 1
	g.mu.Unlock()
	if operator {
		return auth.Token{ID: fileID, Role: auth.Operator}, nil
	}
	if !auth.IsSecret(secret) {
		return auth.Token{}, auth.ErrUnknown
	}
	return g.awaitNews(ctx, secret)
}

// awaitNews checks a secret, at once where it is that of a token. Else this may have been
// made a moment ago; a wrong secret waits as long whether there is a token of its ID or not.
func (g *Gate) awaitNews(ctx context.Context, secret string) (auth.Token, error) {
	ctx, cancel := context.WithTimeout(ctx, newsTime)
	defer cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	waits := g.waiting < maxWaiting
	g.waiting++
	defer func() { g.waiting-- }()
	for {
		token, err := g.table.Check(secret, g.now())
		switch {
		case err == nil:
			return token, nil
		case waits && ctx.Err() == nil:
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

// Stay returns a context that ends with ErrRevoked as its cause once the token no
// longer stands. The caller calls leave when it is done.
func (g *Gate) Stay(ctx context.Context, token auth.Token) (staying context.Context, leave func()) {
	ctx, end := context.WithCancelCause(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &stay{token: token, operator: g.operator, end: end}
	if !g.stands(s, g.now()) { // it was revoked since it entered
		end(ErrRevoked)
		return ctx, func() {}
	}
	g.stays[s] = true
	return ctx, func() {
		end(nil)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.stays, s)
	}
}
