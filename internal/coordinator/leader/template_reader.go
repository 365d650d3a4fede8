package leader

import (
	"context"
	"fmt"
	"sync"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// maxTemplateReads limits the concurrent reads of templates. Together with maxCalls, it stays below the 100
// connections that a Nomad agent accepts from one client. The agent refuses further connections, as if it were down.
const maxTemplateReads = 32

// maxPendingReads limits the templates whose reads have not started. A submission can name any template, and its read
// stays queued even if the caller gives up.
const maxPendingReads = 1024

// templateReader reads the templates of submissions from Nomad. While maxTemplateReads reads are in progress, all
// callers that wait for the same template share one read. That read starts after each of them has arrived, so a user
// can submit a gang immediately after registering its template.
type templateReader struct {
	nomad Nomad
	slots chan struct{}

	mu sync.Mutex
	// pending holds the reads that have not started, by template.
	pending map[string]*templateRead
}

type templateRead struct {
	done     chan struct{} // closed once template and err are set
	template msg.Template
	err      error
}

func newTemplateReader(nomad Nomad) *templateReader {
	return &templateReader{nomad: nomad, slots: make(chan struct{}, maxTemplateReads), pending: make(map[string]*templateRead)}
}

// template reads a template, like Nomad.CheckTemplate.
func (c *templateReader) template(ctx context.Context, name string) (msg.Template, error) {
	k, err := c.share(name)
	if err != nil {
		return msg.Template{}, err
	}
	select {
	case <-k.done:
		return k.template, k.err
	case <-ctx.Done():
		return msg.Template{}, ctx.Err()
	}
}

// share returns the pending read of a template, and queues one if there is none. All callers that arrive before the
// read starts share it, and no caller's cancellation aborts it.
func (c *templateReader) share(name string) (*templateRead, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.pending[name]; k != nil {
		return k, nil
	}
	if len(c.pending) == maxPendingReads {
		return nil, fmt.Errorf("%d template reads from Nomad are already pending: %w", maxPendingReads, gang.ErrOverloaded)
	}
	k := &templateRead{done: make(chan struct{})}
	c.pending[name] = k
	go c.read(name, k)
	return k, nil
}

func (c *templateReader) read(name string, k *templateRead) {
	defer close(k.done)
	c.slots <- struct{}{}
	defer func() { <-c.slots }()
	c.mu.Lock()
	delete(c.pending, name)
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	k.template, k.err = c.nomad.CheckTemplate(ctx, name)
}
