// Package transfer fills a node's cache as the leader orders, and serves it to peers with
// HTTP range requests.
package transfer

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/mailbox"
	"github.com/gangd/gangd/internal/node/portrange"
	"github.com/gangd/gangd/internal/retry"
)

const (
	progressInterval = time.Second
	// silenceTimeout is how long a source may send nothing before its request is canceled.
	silenceTimeout = 20 * time.Second
	// The first scrub runs soon after the start, because the start may follow a crash.
	firstScrub, scrubInterval = time.Minute, 24 * time.Hour
)

// Config describes a node.
type Config struct {
	// Dir and LimitBytes are passed to cache.Open.
	Dir        string
	LimitBytes int64
	// Reserve returns how many bytes of the file system the cache leaves free. It is optional.
	Reserve func() int64
	// Host returns the address at which peers reach the node. It is called when there is something to serve, and
	// again after an error. If Port is 0, the node listens on a free port from Ports.
	Host  func(context.Context) (string, error)
	Port  int
	Ports portrange.Range
	// TLS encrypts transfers between peers.
	TLS bool
	Log hclog.Logger
}

// Node runs a node's downloads and its peer server. It creates no directory and opens no port until it needs them.
// Report, Changed and SetOrder never wait for the disk, so they are safe to call between heartbeats.
type Node struct {
	cfg                Config
	secret             string
	silenceTimeout     time.Duration
	sending, receiving *throttle

	report          atomic.Pointer[weights.Report]
	order           atomic.Pointer[weights.Order]
	changed, wakeUp chan struct{}
	// needServer is signaled once the cache is open and peers may read it.
	needServer chan struct{}
	// downloads is used only by Run's goroutine.
	downloads map[string]*download

	mu                   sync.Mutex
	cache                *cache.Cache
	server               *http.Server
	address, fingerprint string
}

// New returns a Node that does nothing until Run.
func New(cfg Config) *Node {
	return &Node{
		cfg: cfg, secret: rand.Text(), silenceTimeout: silenceTimeout, sending: newThrottle(), receiving: newThrottle(),
		changed: make(chan struct{}, 1), wakeUp: make(chan struct{}, 1), needServer: make(chan struct{}, 1),
		downloads: make(map[string]*download),
	}
}

// Report returns the latest state, or nil while the cache is being opened.
func (n *Node) Report() *weights.Report { return n.report.Load() }

// Changed returns a channel that is signaled when there is a new Report.
func (n *Node) Changed() <-chan struct{} { return n.changed }

// SetOrder replaces the node's order.
func (n *Node) SetOrder(o weights.Order) {
	n.order.Store(&o)
	n.wake()
}

// Trim evicts unused versions until Config.Reserve is free.
func (n *Node) Trim() {
	store := n.cacheIfOpen()
	if store == nil {
		return
	}
	if evicted, err := store.Trim(); evicted {
		n.cfg.Log.Info("evicted weights because the disk is nearly full", "error", err)
		n.wake()
	}
}

// cacheIfOpen returns the cache, or nil if it has not been opened.
func (n *Node) cacheIfOpen() *cache.Cache {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cache
}

// scrub looks for damaged files until ctx ends. A version with a damaged file drops out of the report, so the leader
// treats it as evicted.
func (n *Node) scrub(ctx context.Context) {
	for delay := firstScrub; retry.Sleep(ctx, delay) == nil; delay = scrubInterval {
		if store := n.cacheIfOpen(); store != nil {
			store.Scrub(ctx, func(path string, err error) {
				if !errors.Is(err, cache.ErrRestart) {
					n.cfg.Log.Warn("cannot check a file of the weights cache", "file", path, "error", err)
					return
				}
				n.cfg.Log.Error("discarded a damaged file of the weights cache: check the disk and this node's recent results", "file", path)
				n.wake()
			})
		}
	}
}

func (n *Node) wake() { mailbox.Notify(n.wakeUp) }

// Run executes orders until ctx ends, and returns once all transfers have stopped.
func (n *Node) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer n.close()
	defer running.Wait()
	running.Go(func() { n.serve(ctx) })
	running.Go(func() { n.scrub(ctx) })
	n.apply(ctx, &running, n.reopen())
	for ctx.Err() == nil {
		if o := n.order.Swap(nil); o != nil {
			n.apply(ctx, &running, *o)
		}
		n.publishReport()
		var progress <-chan time.Time
		if len(n.downloads) > 0 {
			progress = time.After(progressInterval)
		}
		select {
		case <-n.wakeUp:
		case <-progress:
		case <-ctx.Done():
		}
	}
}

// reopen opens an existing cache, and returns an order that resumes its unfinished downloads.
func (n *Node) reopen() (resume weights.Order) {
	if entries, _ := os.ReadDir(n.cfg.Dir); !slices.ContainsFunc(entries, os.DirEntry.IsDir) {
		return resume
	}
	store, err := n.openCache(true)
	if err != nil {
		n.cfg.Log.Error("failed to open the weights cache", "error", err)
		return resume
	}
	for _, c := range store.Copies() {
		if c.State != weights.Ready {
			resume.Fetches = append(resume.Fetches, weights.Fetch{Digest: c.Digest, Assignment: 1})
		}
	}
	return resume
}

// apply starts, reassigns and stops downloads to match an order.
func (n *Node) apply(ctx context.Context, running *sync.WaitGroup, o weights.Order) {
	n.sending.set(o.BytesPerSecond)
	n.receiving.set(o.BytesPerSecond)
	previous := n.downloads
	n.downloads = make(map[string]*download)
	for _, f := range o.Fetches {
		if !weights.IsSum(f.Digest) || n.downloads[f.Digest] != nil {
			continue
		}
		d := previous[f.Digest]
		if d == nil {
			ctx, stop := context.WithCancel(ctx)
			d = &download{node: n, digest: f.Digest, stop: stop, order: o, fetch: f, interrupt: func() {}}
			running.Go(func() { d.run(ctx) })
		}
		d.assign(o, f)
		n.downloads[f.Digest] = d
		delete(previous, f.Digest)
	}
	for _, d := range previous {
		d.stop()
	}
}

// publishReport builds a new Report, and signals Changed.
func (n *Node) publishReport() {
	// Read the downloads before the cache. Otherwise a report could pair a finished verification with the cache's
	// state from before it.
	copies := make(map[string]weights.Copy)
	for digest, d := range n.downloads {
		copies[digest] = d.status()
	}
	n.mu.Lock()
	store := n.cache
	r := &weights.Report{Address: n.address, Certificate: n.fingerprint, Secret: n.secret}
	n.mu.Unlock()
	r.CapacityBytes = cache.Capacity(n.cfg.Dir, n.cfg.LimitBytes)
	if store != nil {
		for _, cached := range store.Copies() {
			if c, ordered := copies[cached.Digest]; ordered || cached.State == weights.Ready {
				c.Digest = cached.Digest
				c.Bytes = cached.Bytes
				c.Total = cached.Total
				c.State = cmp.Or(c.State, cached.State)
				c.UnpackBytes = cached.UnpackBytes
				c.UnpackTotal = cached.UnpackTotal
				copies[c.Digest] = c
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(copies)) {
		c := copies[digest]
		c.State = cmp.Or(c.State, weights.Downloading)
		r.Copies = append(r.Copies, c)
	}
	n.report.Store(r)
	mailbox.Notify(n.changed)
}

// openCache returns the cache, and starts the peer server if serve is set. A node that cannot
// listen still downloads.
func (n *Node) openCache(serve bool) (_ *cache.Cache, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cache == nil {
		n.cache, err = cache.Open(n.cfg.Dir, n.cfg.LimitBytes)
		if err != nil {
			return nil, err
		}
		if n.cfg.Reserve != nil {
			n.cache.SetFreeSpaceReserve(n.cfg.Reserve)
		}
	}
	if serve {
		mailbox.Notify(n.needServer)
	}
	return n.cache, nil
}

// serve starts the peer server when it is first needed, and retries until that succeeds.
func (n *Node) serve(ctx context.Context) {
	select {
	case <-n.needServer:
	case <-ctx.Done():
		return
	}
	for delays := retry.Exponential(firstRetryDelay, maxRetryDelay); ; {
		err := n.listen(ctx)
		if err == nil {
			n.wake()
			return
		}
		n.cfg.Log.Error("cannot serve weights to peers: check advertise_addr and weights_port", "error", err)
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return
		}
	}
}

func (n *Node) listen(ctx context.Context) error {
	host, err := n.cfg.Host(ctx)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var listener net.Listener
	if n.cfg.Port == 0 {
		listener, err = n.cfg.Ports.Listen(ctx, net.ListenConfig{}, host)
	} else {
		listener, err = net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(n.cfg.Port)))
	}
	if err != nil {
		return err
	}
	listener = connlimit.Listen(listener, maxConnections, maxConnections/2)
	if n.cfg.TLS {
		config, fingerprint, err := serverTLS()
		if err != nil {
			listener.Close()
			return err
		}
		listener = tls.NewListener(listener, config)
		n.fingerprint = fingerprint
	}
	n.address = listener.Addr().String()
	n.server = &http.Server{
		Handler:           (&server{cache: n.cache, secret: n.secret, limit: n.sending}).handler(),
		ReadHeaderTimeout: silenceTimeout, WriteTimeout: time.Minute, IdleTimeout: time.Minute, MaxHeaderBytes: 8 << 10,
		ErrorLog: n.cfg.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}),
	}
	go n.server.Serve(listener) // returns when the Node closes the server
	return nil
}

func (n *Node) close() {
	if n.server != nil {
		n.server.Close()
	}
	if n.cache != nil {
		n.cache.Close()
	}
}
