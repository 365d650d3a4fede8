// Package service submits, reports and cancels the gangs of Nomad jobs, on the leader. It reads jobs only
// from Nomad, and reaches gangs only through the HTTP API, as the tenant of the job's namespace.
package service

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/handle"
)

const (
	// maxAttaching and maxReporting limit the concurrent queries, so that their log reads leave capacity for the
	// API's other users.
	maxAttaching = 8
	maxReporting = 16
	queryTimeout = 40 * time.Second
)

// Nomad reads jobs and allocations. An error wraps handle.ErrNotFound only if Nomad confirmed that the object does not exist.
type Nomad interface {
	Allocation(ctx context.Context, id string) (handle.Allocation, error)
	Versions(ctx context.Context, namespace, job string) ([]handle.Job, error)
	Jobs(ctx context.Context, namespace string) (map[string]handle.Summary, error)
	Draining(ctx context.Context) (map[string]bool, error)
	Replace(ctx context.Context, namespace, allocation string) error
	Revive(ctx context.Context, namespace, job string) error
}

// Gangs is the part of gangd's client that the service uses.
type Gangs interface {
	SubmitFile(ctx context.Context, src []byte) (client.Gangs, error)
	Gangs(ctx context.Context, f client.GangFilter) (client.Gangs, error)
	Gang(ctx context.Context, id string) (client.Gang, error)
	Cancel(ctx context.Context, id string) (client.Gang, error)
	LogPage(ctx context.Context, id string, q client.LogQuery) (client.LogPage, error)
}

// Term is the leader's term, through which the service commits to Consul.
type Term interface {
	Commit(ctx context.Context, batches []gang.Batch) (committed int, err error)
}

// Config holds a Service's dependencies.
type Config struct {
	Nomad Nomad
	// API returns a client that acts with the given token, and submits with the given idempotency key.
	API func(token auth.Token, key string) Gangs
	// Tenants returns the tenant of each mapped namespace, as currently configured.
	Tenants func() map[string]string
	// IdleNodes returns the IDs of the nodes without a gang, if the cluster is autoscaled.
	IdleNodes func(context.Context) (map[string]bool, error)
	// Load reads the records under a prefix in Consul.
	Load func(ctx context.Context, prefix string) (map[string][]byte, error)
	Log  hclog.Logger
}

// Service responds to the queries of handles. Its state lasts for one term, and is rebuilt from Nomad and the gangs' labels.
type Service struct {
	cfg     Config
	current atomic.Pointer[term]
}

// New returns a service that returns only empty reports until Lead is called.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// term is the service's state while this agent leads.
type term struct {
	Config
	handles              *table[*attachment]  // keyed by allocation ID
	gangs                *table[*trackedGang] // keyed by gang ID
	attaching, reporting *semaphore.Weighted

	seed     maphash.Seed
	jobLocks [256]sync.Mutex
}

func newTerm(cfg Config) *term {
	return &term{
		Config: cfg, handles: newTable[*attachment](), gangs: newTable[*trackedGang](), seed: maphash.MakeSeed(),
		attaching: semaphore.NewWeighted(maxAttaching), reporting: semaphore.NewWeighted(maxReporting),
	}
}

// Lead serves a term until ctx ends.
func (s *Service) Lead(ctx context.Context, leaderTerm Term) {
	t := newTerm(s.cfg)
	s.current.Store(t)
	defer s.current.Store(nil)
	newSweeper(t, leaderTerm).run(ctx)
}

// Query is a node's request for the state of a handle.
type Query struct {
	// Node is the node name or ID that the caller's credentials prove, or empty if they are valid for any node.
	Node, Allocation string
	// Gang and Cursor come from the last report whose output the node has written to the task's log.
	Gang, Cursor          string
	Stopping, LogsStalled bool
}

// Report is the response to a Query. The zero value means that there is nothing new.
type Report struct {
	Gang, Cursor   string
	Stdout, Stderr []byte
	More           bool
	// Topic identifies the gang's situation, such as its state and attempt. Message describes the situation, and also
	// changes when only a detail does.
	Topic, Message  string
	Done, Succeeded bool
	RetryAfter      time.Duration
}

// Answer submits the allocation's gang if there is none, and reports its state and new output.
func (s *Service) Answer(ctx context.Context, q Query) Report {
	t := s.current.Load()
	if t == nil {
		return Report{}
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	report, err := t.answer(ctx, q)
	if err != nil {
		return reportError(err)
	}
	return report
}

// clientFor returns a client that acts as a namespace's tenant.
func (t *term) clientFor(namespace, tenant, key string) Gangs {
	return t.API(auth.Token{ID: handle.Submitter(namespace), Role: auth.Tenant, Tenant: tenant}, key)
}

// lockJob keeps two allocations of a job from submitting concurrently.
func (t *term) lockJob(j handle.Job) (unlock func()) {
	lock := &t.jobLocks[maphash.String(t.seed, j.Namespace+"/"+j.ID)%uint64(len(t.jobLocks))]
	lock.Lock()
	return lock.Unlock
}
