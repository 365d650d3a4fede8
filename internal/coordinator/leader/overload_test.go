package leader

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/mailbox"
)

// limitedNomad is a fake Nomad agent that refuses connections above a limit, as a real one does.
type limitedNomad struct {
	Nomad
	mu       sync.Mutex
	maxConns int
	open     int
	reads    int
	version  uint64
}

func (c *limitedNomad) CheckTemplate(context.Context, string) (msg.Template, error) {
	c.mu.Lock()
	c.open++
	c.reads++
	refused := c.open > c.maxConns
	found := msg.Template{Version: c.version}
	c.mu.Unlock()
	time.Sleep(20 * time.Millisecond) // virtual time
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if refused {
		return msg.Template{}, errors.New("connection reset by peer")
	}
	return found, nil
}

// Concurrent submissions must not exhaust Nomad's connection limit, which would look like a Nomad outage.
func TestTemplateReader_StaysWithinNomadConnectionLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nomad := &limitedNomad{maxConns: 100 - maxCalls, version: 1}
		c := newTemplateReader(nomad)
		check := func(want uint64) func() {
			return func() {
				if found, err := c.get(t.Context(), "ddim"); err != nil || found.Version != want {
					t.Errorf("the template is %+v, %v", found, err)
				}
			}
		}
		var clients sync.WaitGroup
		for range maxTemplateReads {
			clients.Go(check(1))
		}
		synctest.Wait()
		nomad.version = 2 // later callers must see the new version
		for range 1000 {
			clients.Go(check(2))
		}
		clients.Wait()
		if nomad.reads > 2*maxTemplateReads {
			t.Errorf("the template was read %d times, want callers to share reads", nomad.reads)
		}
	})
}

// A client that submits gangs of ever more templates, without waiting for the responses, gets ErrOverloaded.
func TestTemplateReader_BoundsPendingReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTemplateReader(&limitedNomad{maxConns: maxTemplateReads})
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		for i := range maxTemplateReads + maxPendingReads {
			if _, err := c.get(canceled, fmt.Sprint("template-", i)); !errors.Is(err, context.Canceled) {
				t.Fatalf("template %d: %v", i, err)
			}
			synctest.Wait() // the first reads have started
		}
		if _, err := c.get(t.Context(), "one more"); !errors.Is(err, gang.ErrOverloaded) {
			t.Errorf("a read beyond the limit returned %v, want ErrOverloaded", err)
		}
		if _, err := c.get(t.Context(), "template-1000"); err != nil {
			t.Errorf("joining a pending read at the limit: %v", err)
		}
		time.Sleep(time.Minute) // virtual time; lets all reads finish
	})
}

// An overloaded loop tells users to retry, but lets nodes wait.
func TestLoop_OverloadRejectsUsersButNotNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, end := context.WithCancelCause(t.Context())
		h := newHarness()
		stalled := &term{
			ctx: ctx, end: end, countFull: h.loop.cfg.Metrics.countFull, replies: mailbox.NewReplies(1),
			inputs: make(chan msg.Input), requests: make(chan msg.Input), queries: make(chan query, 1), deciding: make(chan struct{}),
		}
		h.loop.term = stalled
		started := time.Now()
		refused := func(want error) {
			t.Helper()
			if _, err := h.loop.Submit(ctx, []gang.Spec{simSpec(8, 8)}); !errors.Is(err, want) || time.Since(started) > enqueueTimeout {
				t.Errorf("after %s a submission gets %v", time.Since(started), err)
			}
			started = time.Now()
		}
		refused(gang.ErrNotNow) // the agent has just become the leader, and does not schedule yet
		close(stalled.deciding)
		refused(gang.ErrOverloaded)

		go h.loop.Gang(ctx, "sea-00000000") // fills the query queue
		synctest.Wait()
		refused(gang.ErrOverloaded)
		owns := make(chan error, 1)
		go func() { owns <- h.loop.CheckOwnership(ctx, "node-0", "lane", nil) }()
		synctest.Wait()
		for range 2 {
			q := <-stalled.queries
			stalled.replies.Deliver(q.reply, q.read(coordinator.NewCore(coordinator.Config{}).View()))
		}
		if err := <-owns; err != nil {
			t.Errorf("a node gets %v", err)
		}
		end(nil)
	})
}
