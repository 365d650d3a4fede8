package api

import (
	"fmt"
	"sync"

	"golang.org/x/time/rate"

	"github.com/gangd/gangd/internal/gang"
)

// The limits of exec sessions. The same limits apply separately to port-forwarding sessions. An operator's session
// counts toward the gang's tenant.
const (
	maxExecs          = 512
	maxExecsPerTenant = 32
	maxExecsPerLane   = 8
	// execBytesPerSecond is shared by a tenant's sessions, in both directions. A message counts as at
	// least minExecMessageBytes. Together they bound the CPU time that relaying takes from the leader.
	execBytesPerSecond  = 16 << 20
	execBurstBytes      = 1 << 20
	minExecMessageBytes = 4 << 10
)

// execLimits counts the open sessions of one kind.
type execLimits struct {
	name string // "exec" or "forward", for error messages

	mu      sync.Mutex
	total   int
	lanes   map[gang.LaneID]int
	tenants map[string]*tenantExecs
}

type tenantExecs struct {
	open    int
	limiter *rate.Limiter
}

func newExecLimits(name string) *execLimits {
	return &execLimits{name: name, lanes: make(map[gang.LaneID]int), tenants: make(map[string]*tenantExecs)}
}

// acquire admits a session, and returns the rate limiter that its tenant's sessions share.
func (l *execLimits) acquire(tenant string, lane gang.LaneID) (_ *rate.Limiter, release func(), _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.tenants[tenant]
	if t == nil {
		t = &tenantExecs{limiter: rate.NewLimiter(execBytesPerSecond, execBurstBytes)}
	}
	switch {
	case l.lanes[lane] >= maxExecsPerLane:
		return nil, nil, fmt.Errorf("a member may have %d %s sessions; end one: %w", maxExecsPerLane, l.name, gang.ErrOverloaded)
	case t.open >= maxExecsPerTenant:
		return nil, nil, fmt.Errorf("a tenant may have %d %s sessions; end one: %w", maxExecsPerTenant, l.name, gang.ErrOverloaded)
	case l.total >= maxExecs:
		return nil, nil, fmt.Errorf("the cluster has its limit of %d %s sessions: %w", maxExecs, l.name, gang.ErrOverloaded)
	}
	l.tenants[tenant] = t
	l.add(tenant, lane, 1)
	return t.limiter, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.add(tenant, lane, -1)
	}, nil
}

func (l *execLimits) add(tenant string, lane gang.LaneID, n int) {
	l.total += n
	l.lanes[lane] += n
	if l.lanes[lane] == 0 {
		delete(l.lanes, lane)
	}
	l.tenants[tenant].open += n
	if l.tenants[tenant].open == 0 {
		delete(l.tenants, tenant)
	}
}
