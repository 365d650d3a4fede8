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
// callers that wait for the same template share one read. A caller never shares a read that started before it
// arrived, so a user can submit a gang immediately after registering its template.
type templateReader struct {
	nomad Nomad
	slots chan struct{}

	mu sync.Mutex
	// pending holds the reads that have not started, keyed by template name.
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

// get reads a template, like Nomad.CheckTemplate.
func (r *templateReader) get(ctx context.Context, name string) (msg.Template, error) {
	read, err := r.pendingRead(name)
	if err != nil {
		return msg.Template{}, err
	}
	select {
	case <-read.done:
		return read.template, read.err
	case <-ctx.Done():
		return msg.Template{}, ctx.Err()
	}
}

// pendingRead returns the pending read of a template, and queues one if there is none. All callers that arrive before
// the read starts share it, and no caller's cancellation aborts it.
func (r *templateReader) pendingRead(name string) (*templateRead, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if read := r.pending[name]; read != nil {
		return read, nil
	}
	if len(r.pending) == maxPendingReads {
		return nil, fmt.Errorf("%d template reads from Nomad are already pending: %w", maxPendingReads, gang.ErrOverloaded)
	}
	read := &templateRead{done: make(chan struct{})}
	r.pending[name] = read
	go r.read(name, read)
	return read, nil
}

func (r *templateReader) read(name string, read *templateRead) {
	defer close(read.done)
	r.slots <- struct{}{}
	defer func() { <-r.slots }()
	r.mu.Lock()
	delete(r.pending, name)
	r.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	read.template, read.err = r.nomad.CheckTemplate(ctx, name)
}
