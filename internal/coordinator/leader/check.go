package leader

import (
	"context"
	"fmt"
	"sync"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// maxChecks bounds the reads of templates under way. With maxCalls it is less than the 100
// connections that a Nomad agent takes of one client: it refuses what comes beyond, as if it
// were away.
const maxChecks = 32

// maxNext bounds the templates whose reads have not begun: any name may be submitted, and
// who submitted it may have left.
const maxNext = 1024

// checks reads the templates of submissions. While maxChecks reads are under way, all who
// wait for the same template share one. It begins after each of them came, so that whoever
// registers a template can submit a gang of it at once.
type checks struct {
	nomad Nomad
	slots chan struct{}

	mu sync.Mutex
	// next are the reads that have not begun, by template.
	next map[string]*check
}

type check struct {
	done     chan struct{} // closed once what follows is known
	template msg.Template
	err      error
}

func newChecks(nomad Nomad) *checks {
	return &checks{nomad: nomad, slots: make(chan struct{}, maxChecks), next: make(map[string]*check)}
}

// template reads one, as Nomad.CheckTemplate does.
func (c *checks) template(ctx context.Context, name string) (msg.Template, error) {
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

// share returns the next read of a template: it is for all who come before it begins, whoever
// of them leaves.
func (c *checks) share(name string) (*check, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if k := c.next[name]; k != nil {
		return k, nil
	}
	if len(c.next) == maxNext {
		return nil, fmt.Errorf("%d template reads from Nomad are already pending: %w", maxNext, gang.ErrOverloaded)
	}
	k := &check{done: make(chan struct{})}
	c.next[name] = k
	go c.read(name, k)
	return k, nil
}

func (c *checks) read(name string, k *check) {
	defer close(k.done)
	c.slots <- struct{}{}
	defer func() { <-c.slots }()
	c.mu.Lock()
	delete(c.next, name)
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), callTime)
	defer cancel()
	k.template, k.err = c.nomad.CheckTemplate(ctx, name)
}
