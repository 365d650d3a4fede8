package registry

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/image"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// parallelLayers is how many small layers all tenants together download concurrently. Large layers have a
	// separate limit of the same size, so that a new tag with one small layer does not wait for whole images. The
	// operator's downloads are not limited.
	parallelLayers  = 2
	smallLayerBytes = 64 << 20
	// slotTimeout limits the download of one layer, so that a slow registry cannot hold a download slot indefinitely.
	slotTimeout = 2 * time.Hour
	// maxImports limits the unfinished imports of all tenants together, and separately those of the operator.
	maxImports = 1024
	// Requests wait until an import is firstWait old, and for at least pollWait, before they report its progress.
	firstWait = 3 * time.Second
	pollWait  = time.Second
	// failureTTL is how long a failure is reported before the import is tried again.
	failureTTL = 10 * time.Second
)

// importQueue schedules image imports. Each owner, which is a tenant or the operator, runs one import at a time. A
// download slot is granted for one layer, in order of arrival, so tenants take turns.
type importQueue struct {
	log                    hclog.Logger
	queue                  chan func(context.Context)
	smallSlots, largeSlots *semaphore.Weighted // download slots for small and large layers
	slotTimeout            time.Duration

	starting sync.Mutex // held from counting a tenant's images until its new job is listed

	mu   sync.Mutex
	jobs map[pullKey]*importJob
}

// pullKey identifies an import by its reference as submitted, so that a repeated request finds its job without resolving a tag.
type pullKey struct{ name, reference string }

func keyOf(pull catalog.Pull) pullKey { return pullKey{pull.Name(), pull.Ref.String()} }

// importJob is a queued, running or recently failed import.
type importJob struct {
	pull           catalog.Pull
	image          *image.Image
	ownerLock      *semaphore.Weighted // shared by the owner's unfinished jobs
	started, ended time.Time           // ended is guarded by importQueue.mu
	running        atomic.Bool
	bytes          atomic.Int64

	done    chan struct{}
	version catalog.Version
	err     error
}

func newImportQueue(log hclog.Logger) *importQueue {
	return &importQueue{
		log: log, jobs: map[pullKey]*importJob{}, queue: make(chan func(context.Context), 2*maxImports),
		smallSlots: semaphore.NewWeighted(parallelLayers), largeSlots: semaphore.NewWeighted(parallelLayers), slotTimeout: slotTimeout,
	}
}

func (j *importJob) progress() catalog.Import {
	p := catalog.Import{Name: j.pull.Name(), Image: j.pull.Ref.String(), Bytes: j.bytes.Load(), Queued: !j.running.Load()}
	for _, layer := range j.image.Layers {
		p.TotalBytes += layer.Bytes
	}
	return p
}

// wait returns the job's result. If the job does not end soon, it returns the job's progress as the error.
func (j *importJob) wait(ctx context.Context) (none catalog.Version, _ error) {
	select {
	case <-j.done:
		return j.version, j.err
	case <-ctx.Done():
		return none, ctx.Err()
	case <-time.After(max(pollWait, time.Until(j.started.Add(firstWait)))):
		return none, j.progress()
	}
}

// await returns the outcome of an unfinished or recently failed import of the same reference, if there is one.
func (q *importQueue) await(ctx context.Context, pull catalog.Pull) (err error) {
	if job := q.find(pull); job != nil {
		_, err = job.wait(ctx)
	}
	return err
}

// find drops the finished jobs that need no more reporting, and returns the job for a pull, or nil.
func (q *importQueue) find(pull catalog.Pull) *importJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	wantedKey := keyOf(pull)
	maps.DeleteFunc(q.jobs, func(key pullKey, j *importJob) bool {
		// Also drop a failure if the request differs, because other credentials or another policy may succeed.
		return !j.ended.IsZero() && (j.err == nil || time.Since(j.ended) > failureTTL || key == wantedKey && !reflect.DeepEqual(j.pull, pull))
	})
	return q.jobs[wantedKey]
}

// recordFailure makes await report an error that occurred before there was a job.
func (q *importQueue) recordFailure(pull catalog.Pull, err error) {
	job := &importJob{pull: pull, image: new(image.Image), ended: time.Now(), done: make(chan struct{}), err: err}
	close(job.done)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs[keyOf(pull)] = cmp.Or(q.jobs[keyOf(pull)], job)
}

// unfinished returns the queued and running jobs, oldest first.
func (q *importQueue) unfinished() []*importJob {
	q.mu.Lock()
	defer q.mu.Unlock()
	jobs := slices.SortedFunc(maps.Values(q.jobs), func(a, b *importJob) int { return a.started.Compare(b.started) })
	return slices.DeleteFunc(jobs, func(j *importJob) bool { return !j.ended.IsZero() })
}

type importFunc func(context.Context, *importJob) (catalog.Version, error)

// start queues a job, unless admit returns an error. admit is called with the number of the owner's pending jobs.
func (q *importQueue) start(pull catalog.Pull, im *image.Image, admit func(pending int) error, work importFunc) (*importJob, error) {
	q.starting.Lock()
	defer q.starting.Unlock()
	if job := q.find(pull); job != nil {
		if job.image.Digest != im.Digest {
			return nil, removedError(pull)
		}
		return job, nil
	}
	job := &importJob{pull: pull, image: im, ownerLock: semaphore.NewWeighted(1), started: time.Now(), done: make(chan struct{})}
	unfinished := q.unfinished()
	ownerJobs := 0
	for _, j := range unfinished {
		if j.pull.Tenant == pull.Tenant {
			ownerJobs++
			job.ownerLock = j.ownerLock
		}
	}
	if ownerJobs >= maxImports || pull.Tenant != "" && len(unfinished) >= maxImports {
		return nil, fmt.Errorf("%d images are waiting to be imported: %w", len(unfinished), gang.ErrOverloaded)
	}
	if err := admit(ownerJobs); err != nil {
		return nil, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs[keyOf(pull)] = job
	q.queue <- func(ctx context.Context) { // never blocks: the queue can hold every unfinished job
		v, err := job.runExclusive(ctx, work)
		if ctx.Err() != nil {
			err = gang.ErrNotLeading
		} else if err != nil {
			q.log.Warn("failed to import an image", "tenant", pull.Tenant, "image", pull.Ref, "error", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		job.ended = time.Now()
		job.version = v
		job.err = importError(pull, err)
		close(job.done)
	}
	return job, nil
}

func (j *importJob) runExclusive(ctx context.Context, work importFunc) (catalog.Version, error) {
	if err := j.ownerLock.Acquire(ctx, 1); err != nil {
		return catalog.Version{}, err
	}
	defer j.ownerLock.Release(1)
	j.running.Store(true)
	return work(ctx, j)
}

// copyLayer calls Image.CopyLayer while holding a download slot.
func (q *importQueue) copyLayer(ctx context.Context, job *importJob, layer image.Blob, limit int64, w io.Writer) (unpacked int64, _ error) {
	if job.pull.Tenant == "" {
		return job.image.CopyLayer(ctx, layer, limit, w)
	}
	slots := q.largeSlots
	if layer.Bytes <= smallLayerBytes {
		slots = q.smallSlots
	}
	job.running.Store(false)
	if err := slots.Acquire(ctx, 1); err != nil {
		return 0, err
	}
	defer slots.Release(1)
	job.running.Store(true)
	ctx, cancel := context.WithTimeoutCause(ctx, q.slotTimeout, fmt.Errorf("%w: layer %.12s took more than %v", image.ErrUnverified, layer.SHA256, q.slotTimeout))
	defer cancel()
	return job.image.CopyLayer(ctx, layer, limit, w)
}

func (q *importQueue) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-q.queue:
			running.Go(func() { job(ctx) })
		}
	}
}
