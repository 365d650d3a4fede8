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
	firstRetryDelay = time.Second
	maxRetryDelay   = 15 * time.Second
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
	// reservation prevents eviction until the leader has learned of the result. Only run uses it.
	reservation *cache.Download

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
		f.Verify = d.fetch.Verify // keep the pending verification, which a new leader does not know about
	}
	d.order = o
	d.fetch = f
	d.fault = weights.Fault{}
	d.interrupt()
}

// status returns the download's part of a report. The caller adds the progress from the cache. If the state is empty,
// the caller takes that from the cache too.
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
		assignmentCtx, interrupt := context.WithCancel(ctx)
		d.mu.Lock()
		order := d.order
		fetch := d.fetch
		d.interrupt = interrupt
		d.mu.Unlock()
		d.runAssignment(ctx, assignmentCtx, order, fetch)
		d.node.wake()
		<-assignmentCtx.Done()
	}
}

// runAssignment works on one assignment until it completes or assignmentCtx ends. Disk work uses ctx instead, so that
// a change of source does not make it start over.
func (d *download) runAssignment(ctx, assignmentCtx context.Context, o weights.Order, f weights.Fetch) {
	for delays := retry.Exponential(firstRetryDelay, maxRetryDelay); ; {
		err := d.attempt(ctx, assignmentCtx, o, f)
		if errors.Is(err, cache.ErrRestart) {
			d.release()
			continue
		}
		if err == nil {
			d.node.cfg.Log.Info("version is ready", "digest", d.digest, "source", f.Source.Node)
			d.setFault(assignmentCtx, weights.Fault{})
		}
		if err == nil || assignmentCtx.Err() != nil || errors.Is(err, errNoSource) {
			return
		}
		fault := weights.Fault{Code: weights.SourceUnavailable, Message: err.Error()}
		errors.As(err, &fault)
		d.node.cfg.Log.Warn("download failed", "digest", d.digest, "source", f.Source.Node, "error", err)
		d.setFault(assignmentCtx, fault)
		d.node.wake()
		if !fault.Code.IsSourceFault() {
			d.release()
			return
		}
		if retry.Sleep(assignmentCtx, delays.NextBackOff()) != nil {
			return
		}
	}
}

// setFault records a fault, unless the assignment has been replaced.
func (d *download) setFault(assignmentCtx context.Context, f weights.Fault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if assignmentCtx.Err() == nil {
		d.fault = f
	}
}

func (d *download) release() {
	if d.reservation != nil {
		d.reservation.Close()
		d.reservation = nil
	}
}

func (d *download) attempt(ctx, assignmentCtx context.Context, o weights.Order, f weights.Fetch) error {
	store, err := d.node.openCache(o.Proxy == "" && o.Mirror == "")
	if err != nil {
		return err
	}
	if err := d.verify(ctx, store, f.Verify); err != nil {
		return err
	}
	var src source
	if f.Source.Node == weights.Origin {
		src, err = newOriginSource(assignmentCtx, o, d.digest)
		if err != nil {
			return err
		}
	} else if f.Source.Node != "" {
		src = newPeerSource(f, d.node.cfg.TLS)
	}
	if src != nil {
		defer src.close()
	}
	if d.reservation == nil {
		manifest, err := d.fetchManifest(assignmentCtx, store, src)
		if err != nil {
			return err
		}
		d.reservation, err = store.Begin(ctx, manifest, f.Keep)
		if err != nil {
			return err
		}
		d.node.wake() // send a report, because Begin may have evicted other versions
	}
	if err := d.fetchPieces(assignmentCtx, src); err != nil {
		return err
	}
	return d.reservation.Publish()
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

func (d *download) fetchManifest(ctx context.Context, store *cache.Cache, src source) (data []byte, err error) {
	data = store.Manifest(d.digest)
	if data != nil {
		return data, nil
	}
	if src == nil {
		return nil, errNoSource
	}
	err = d.get(ctx, src.manifest, func(r io.Reader) (err error) {
		data, err = io.ReadAll(io.LimitReader(r, weights.MaxManifestBytes))
		return err
	})
	if err == nil && weights.Sum(data) != d.digest {
		err = weights.SourceCorrupt.Errorf("the manifest is corrupt: its SHA-256 is not %s", d.digest)
	}
	return data, err
}

func (d *download) fetchPieces(assignmentCtx context.Context, src source) error {
	if src == nil {
		for range d.reservation.Missing() {
			return errNoSource
		}
		return nil
	}
	group, ctx := errgroup.WithContext(assignmentCtx)
	group.SetLimit(src.parallelRequests())
	for p := range d.reservation.Missing() {
		if ctx.Err() != nil {
			break
		}
		group.Go(func() error {
			open := func(ctx context.Context) (io.ReadCloser, error) { return src.piece(ctx, p) }
			err := d.get(ctx, open, func(r io.Reader) error { return d.reservation.Store(ctx, p, r) })
			if err == nil {
				d.setFault(assignmentCtx, weights.Fault{})
			}
			return err
		})
	}
	return errors.Join(group.Wait(), assignmentCtx.Err())
}

// get passes a response body to consume. It retries for as long as the peer is itself waiting for the data. The
// leader sees the whole tree, and decides when that takes too long.
func (d *download) get(ctx context.Context, open opener, consume func(io.Reader) error) error {
	for {
		content, err := openBody(ctx, d.node.silenceTimeout, d.node.receiving, d.countReceived, open)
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

func (d *download) countReceived(bytes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.received += int64(bytes)
}
