package nomad

import (
	"context"
	"sync"
	"time"
)

const (
	// templateReadWait is how long a caller waits for a fresh read before it falls back to the cache.
	templateReadWait = 20 * time.Millisecond
	// templateBackoff is how long callers use the cache without waiting, after a fresh read was too slow.
	templateBackoff = time.Second
	// templateMaxAge limits the age of a cached template: a stream can stall unnoticed, and Nomad 1.6 sends no event
	// for a purge.
	templateMaxAge = 10 * time.Second
)

// templateCache keeps a busy Nomad server from delaying submissions. It is only a fallback for
// slow reads, and holds a template only while an event stream would report a change to it.
type templateCache struct {
	mu      sync.Mutex
	streams int
	entries map[string]*templateEntry
}

// templateEntry caches one template. When the job changes, the entry is replaced by a new one, so a read that started
// before the change cannot store its stale result.
type templateEntry struct {
	template Template
	readAt   time.Time // when the read started; zero before the first read
	overdue  int       // the number of reads in progress whose callers have stopped waiting
	slowAt   time.Time // when a read last became overdue
}

func (e *templateEntry) usable() bool { return time.Since(e.readAt) < templateMaxAge }

// RecentTemplate is like Template. If Nomad is slow, it returns a result that is at most ten seconds old, provided
// that Watch has seen no change to the job since.
func (c *Client) RecentTemplate(ctx context.Context, name string) (Template, error) {
	return c.templateCache.get(ctx, name, c.Template)
}

func (c *templateCache) get(ctx context.Context, name string, read func(context.Context, string) (Template, error)) (Template, error) {
	c.mu.Lock()
	e := c.entry(name)
	if (e.overdue > 0 || time.Since(e.slowAt) < templateBackoff) && e.usable() { // another request would only add to Nomad's backlog
		defer c.mu.Unlock()
		return e.template, nil
	}
	c.mu.Unlock()

	var template Template
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		started := time.Now()
		template, err = read(context.WithoutCancel(ctx), name) // read has its own timeout
		c.store(name, e, template, started, err)
	}()
	for waitExpired := time.After(templateReadWait); ; {
		select {
		case <-done:
			return template, err
		case <-ctx.Done():
			return Template{}, ctx.Err()
		case <-waitExpired:
			if cached, ok := c.fallBack(e, done); ok {
				return cached, nil
			}
		}
	}
}

// entry returns the entry of a job. The caller holds mu.
func (c *templateCache) entry(name string) *templateEntry {
	e := c.entries[name]
	if e == nil {
		e = new(templateEntry)
		if c.streams > 0 {
			c.entries[name] = e
		}
	}
	return e
}

func (c *templateCache) store(name string, e *templateEntry, template Template, started time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.entries[name] != e:
	case err != nil:
		c.evict(name)
	case started.After(e.readAt):
		e.template = template
		e.readAt = started
	}
}

// fallBack returns the cached template, if usable, and counts a read as overdue until it is done.
func (c *templateCache) fallBack(e *templateEntry, done <-chan struct{}) (Template, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !e.usable() {
		return Template{}, false
	}
	e.overdue++
	e.slowAt = time.Now()
	go func() {
		<-done
		c.mu.Lock()
		defer c.mu.Unlock()
		e.overdue--
	}()
	return e.template, true
}

// evict drops a job's entry. The caller holds mu.
func (c *templateCache) evict(name string) {
	if e := c.entries[name]; e != nil {
		e.readAt = time.Time{}
		delete(c.entries, name)
	}
}

// observe drops the jobs that a batch changes. It runs as the batch arrives, before any
// event waits for its receiver.
func (c *templateCache) observe(b batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, event := range b.Events {
		if event.Topic == topicJob {
			c.evict(event.Key)
		}
	}
}

// enable enables the cache while an event stream is open. The caller calls stop when the stream ends.
func (c *templateCache) enable() (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams++
	if c.entries == nil {
		c.entries = make(map[string]*templateEntry)
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.streams--
		for name := range c.entries {
			c.evict(name)
		}
	}
}
