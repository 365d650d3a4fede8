package link

import (
	"context"
	"strings"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

const (
	// maxChecks limits both the checks queued for one node and the checks that a node runs concurrently.
	maxChecks = 32
	// maxCheckPeers limits the number of peers that one check connects to.
	maxCheckPeers = 16
)

// Checked carries the result of a check on the host with these GPUs.
type Checked struct {
	UUIDs  []string
	Result *linkpb.CheckResult
}

func (Checked) event() {}

// OrderCheck sends a check to the driver plugin of the host with this GPU. It reports false if
// the check was dropped. A check that was sent may still go unanswered.
func (s *Server) OrderCheck(uuid string, c *linkpb.Check) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.hosts.byUUID[uuid]
	if h == nil || h.driver == nil || !s.leader.Self {
		return false
	}
	select {
	case h.driver.checks <- &linkpb.NodeOrder{Order: &linkpb.NodeOrder_Check{Check: c}}:
		return true
	default:
		return false
	}
}

func (s *Server) observeCheckResult(uuids []string, m *linkpb.CheckResult) {
	if m != nil && len(m.Reached) <= maxCheckPeers {
		m.BlobError = strings.Clone(truncate(m.BlobError, maxErrorBytes))
		s.observe(Checked{uuids, m})
	}
}

// checker runs a node's checks in their own goroutines, so that they do not delay heartbeats.
type checker struct {
	run     func(context.Context, *linkpb.Check) *linkpb.CheckResult
	running chan struct{}
	results chan *linkpb.CheckResult
}

func newChecker(run func(context.Context, *linkpb.Check) *linkpb.CheckResult) *checker {
	return &checker{run: run, running: make(chan struct{}, maxChecks), results: make(chan *linkpb.CheckResult)}
}

// orderHandler returns an order handler that starts checks, and passes other orders to next. A check is canceled when
// its stream ends, because its ID means nothing to another leader.
func (c *checker) orderHandler(next func(context.Context, *linkpb.NodeOrder)) func(context.Context, *linkpb.NodeOrder) {
	return func(ctx context.Context, order *linkpb.NodeOrder) {
		check := order.GetCheck()
		if check == nil {
			next(ctx, order)
			return
		}
		if c.run == nil || len(check.Peers) > maxCheckPeers {
			return
		}
		select {
		case c.running <- struct{}{}:
			go c.runCheck(ctx, check)
		default:
		}
	}
}

func (c *checker) runCheck(ctx context.Context, check *linkpb.Check) {
	defer func() { <-c.running }()
	result := c.run(ctx, check)
	if ctx.Err() != nil {
		return
	}
	result.Id = check.Id
	result.BlobError = truncate(result.BlobError, maxErrorBytes)
	select {
	case c.results <- result:
	case <-ctx.Done():
	}
}
