package transfer

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/retry"
)

const (
	// A failed source is retried with this backoff until the leader assigns another.
	retryFirst = time.Second
	retryLimit = 15 * time.Second
	// notYetPause avoids flooding a peer that responds with 503 immediately.
	notYetPause = 50 * time.Millisecond
)

// errNoSource means that data is missing and the leader has assigned no source yet.
var errNoSource = errors.New("no source is assigned")

// download executes the leader's assignments for one version.
type download struct {
	node   *Node
	digest string
	stop   context.CancelFunc
	// reserved prevents eviction until the leader has learned of the result. Only run uses it.
	reserved *cache.Download

	mu        sync.Mutex
	order     weights.Order
	fetch     weights.Fetch
	interrupt context.CancelFunc // cancels the work on the current assignment
	verified  uint64
	received  int64
	fault     weights.Fault
}

// assign switches to another source, unless the assignment is unchanged.
func (d *download) assign(o weights.Order, f weights.Fetch) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.Assignment == d.fetch.Assignment && o.BlobURL == d.order.BlobURL && o.Proxy == d.order.Proxy && o.Mirror == d.order.Mirror {
		return
	}
	if f.Verify == 0 {
		f.Verify = d.fetch.Verify // a new leader does not know about the pending verification
	}
	d.order = o
	d.fetch = f
	d.fault = weights.Fault{}
	d.interrupt()
}

// status returns the download's part of a report. The caller fills in the progress from the cache, and also the state
// if it is empty.
func (d *download) status() weights.Copy {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := weights.Copy{
		Digest: d.digest, Source: d.fetch.Source.Node, Assignment: d.fetch.Assignment, Verified: d.verified, Received: d.received, Fault: d.fault,
	}
	switch {
	case d.fault.Code != "" && !d.fault.Code.IsSourceFault():
		c.State = weights.Failed
	case d.verified != d.fetch.Verify:
		c.State = weights.Downloading
	}
	return c
}

func (d *download) run(ctx context.Context) {
	defer d.release()
	for ctx.Err() == nil {
		assigned, interrupt := context.WithCancel(ctx)
		d.mu.Lock()
		order := d.order
		fetch := d.fetch
		d.interrupt = interrupt
		d.mu.Unlock()
		d.runAssignment(ctx, assigned, order, fetch)
		d.node.wake()
		<-assigned.Done()
	}
}

// runAssignment works on one assignment until it completes or the context assigned ends. Disk work uses ctx instead,
// so that a change of source does not repeat it.
func (d *download) runAssignment(ctx, assigned context.Context, o weights.Order, f weights.Fetch) {
	for delays := retry.Exponential(retryFirst, retryLimit); ; {
		err := d.attempt(ctx, assigned, o, f)
		if errors.Is(err, cache.ErrRestart) {
			d.release()
			continue
		}
		if err == nil {
			d.node.cfg.Log.Info("version is ready", "digest", d.digest, "source", f.Source.Node)
			d.setFault(assigned, weights.Fault{})
		}
		if err == nil || assigned.Err() != nil || errors.Is(err, errNoSource) {
			return
		}
		fault := weights.Fault{Code: weights.SourceUnavailable, Message: err.Error()}
		errors.As(err, &fault)
		d.node.cfg.Log.Warn("download failed", "digest", d.digest, "source", f.Source.Node, "error", err)
		d.setFault(assigned, fault)
		d.node.wake()
		if !fault.Code.IsSourceFault() {
			d.release()
			return
		}
		if retry.Sleep(assigned, delays.NextBackOff()) != nil {
			return
		}
	}
}

// setFault records a fault, unless the assignment has been replaced.
func (d *download) setFault(assigned context.Context, f weights.Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if assigned.Err() == nil {
		d.fault = f
	}
}

func (d *download) release() {
	if d.reserved != nil {
		d.reserved.Close()
		d.reserved = nil
	}
}

func (d *download) attempt(ctx, assigned context.Context, o weights.Order, f weights.Fetch) error {
	store, err := d.node.open(o.Proxy == "" && o.Mirror == "")
	if err != nil {
		return err
	}
	if err := d.verify(ctx, store, f.Verify); err != nil {
		return err
	}
	var from source
	if f.Source.Node == weights.Origin {
		from, err = newOriginSource(assigned, o, d.digest)
		if err != nil {
			return err
		}
	} else if f.Source.Node != "" {
		from = newPeerSource(f, d.node.cfg.TLS)
	}
	if from != nil {
		defer from.close()
	}
	if d.reserved == nil {
		manifest, err := d.manifest(assigned, store, from)
		if err != nil {
			return err
		}
		d.reserved, err = store.Begin(ctx, manifest, f.Keep)
		if err != nil {
			return err
		}
		d.node.wake() // other versions may have been evicted
	}
	if err := d.pieces(assigned, from); err != nil {
		return err
	}
	return d.reserved.Publish()
}

func (d *download) verify(ctx context.Context, store *cache.Cache, request uint64) error {
	if request == d.verified {
		return nil
	}
	d.release()
	if err := store.Verify(ctx, d.digest); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.verified = request
	return nil
}

func (d *download) manifest(ctx context.Context, store *cache.Cache, from source) (data []byte, err error) {
	data = store.Manifest(d.digest)
	if data != nil {
		return data, nil
	}
	if from == nil {
		return nil, errNoSource
	}
	err = d.get(ctx, from.manifest, func(r io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(r, weights.MaxManifestBytes))
		return err
	})
	if err == nil && weights.Sum(data) != d.digest {
		err = weights.SourceCorrupt.Errorf("the manifest is corrupt: its SHA-256 is not %s", d.digest)
	}
	return data, err
}

func (d *download) pieces(assigned context.Context, from source) error {
	if from == nil {
		for range d.reserved.Missing() {
			return errNoSource
		}
		return nil
	}
	group, ctx := errgroup.WithContext(assigned)
	group.SetLimit(from.requests())
	for p := range d.reserved.Missing() {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error {
			open := func(ctx context.Context) (io.ReadCloser, error) { return from.piece(ctx, p) }
			err := d.get(ctx, open, func(r io.Reader) error { return d.reserved.Store(ctx, p, r) })
			if err == nil {
				d.setFault(assigned, weights.Fault{})
			}
			return err
		})
	}
	return errors.Join(group.Wait(), assigned.Err())
}

// get passes a response body to consume. It retries for as long as the peer is itself waiting for the data. The
// leader sees the whole tree, and decides when that takes too long.
func (d *download) get(ctx context.Context, open opener, consume func(io.Reader) error) error {
	for {
		content, err := openBody(ctx, d.node.silenceTimeout, d.node.receiving, d.count, open)
		if errors.Is(err, errNotYet) && retry.Sleep(ctx, notYetPause) == nil {
			continue
		}
		if err != nil {
			return err
		}
		err = consume(content)
		content.Close()
		return err
	}
}

func (d *download) count(bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.received += int64(bytes)
}
