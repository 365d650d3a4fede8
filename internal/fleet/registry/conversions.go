package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// parallelConversions is how many tenants convert at once, each one image. The operator's imports run beside them.
	parallelConversions = 2
	// maxConversions bounds the unfinished conversions of all tenants. max_images bounds those of each.
	maxConversions = 1024
	// conversionWait is for how long after its start requests wait for a conversion. With the
	// time to resolve the image, it stays below the API's timeout.
	conversionWait = 10 * time.Second
)

// conversions converts tenants' images. Each tenant has at most one conversion waiting for a slot,
// and slots are granted in order of arrival, so tenants take turns.
type conversions struct {
	cfg     Config
	table   *table
	content *content
	queue   chan func(context.Context)
	slots   *semaphore.Weighted
	limits  pullLimits

	starting sync.Mutex // held from counting a tenant's images until its new job is listed

	mu   sync.Mutex
	jobs map[pullKey]*conversion
}

// pullKey has the reference as submitted, so that a repeated request finds its job without resolving a tag.
type pullKey struct{ tenant, reference string }

func keyOf(pull catalog.Pull) pullKey { return pullKey{pull.Tenant, pull.Ref.String()} }

type conversion struct {
	reference      string
	turn           *semaphore.Weighted // shared by the tenant's unfinished jobs
	started, ended time.Time           // ended is guarded by conversions.mu
	done           chan struct{}
	err            error
}

func newConversions(cfg Config, t *table, c *content) *conversions {
	return &conversions{
		cfg: cfg, table: t, content: c, jobs: map[pullKey]*conversion{}, limits: newPullLimits(),
		queue: make(chan func(context.Context), maxConversions), slots: semaphore.NewWeighted(parallelConversions),
	}
}

func (j *conversion) wait(ctx context.Context) error {
	select {
	case <-j.done:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(j.started.Add(conversionWait))):
	}
	select {
	case <-j.done:
		return j.err
	default:
		return fmt.Errorf("image %s is %w: repeat the request", j.reference, catalog.ErrConverting)
	}
}

// await returns the outcome of an unfinished or recently failed conversion of the same reference, if there is one.
func (cs *conversions) await(ctx context.Context, pull catalog.Pull) error {
	if job := cs.find(keyOf(pull)); job != nil {
		return job.wait(ctx)
	}
	return nil
}

func (cs *conversions) find(key pullKey) *conversion {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	maps.DeleteFunc(cs.jobs, func(_ pullKey, j *conversion) bool {
		return !j.ended.IsZero() && (j.err == nil || time.Since(j.ended) > failureMemory)
	})
	return cs.jobs[key]
}

// unfinished counts a tenant's jobs and those of all tenants, and returns the tenant's turn.
func (cs *conversions) unfinished(tenant string) (own, all int, turn *semaphore.Weighted) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	turn = semaphore.NewWeighted(1)
	for key, j := range cs.jobs {
		if !j.ended.IsZero() {
			continue
		}
		if all++; key.tenant == tenant {
			own, turn = own+1, j.turn
		}
	}
	return own, all, turn
}

// start queues the conversion of a resolved image, provided that admit accepts one more
// beside so many pending ones of the tenant.
func (cs *conversions) start(key pullKey, pull catalog.Pull, admit func(pending int) error) (*conversion, error) {
	cs.starting.Lock()
	defer cs.starting.Unlock()
	if job := cs.find(key); job != nil {
		return job, nil
	}
	if err := cs.limits.refused(time.Now(), pull); err != nil {
		return nil, err
	}
	own, all, turn := cs.unfinished(key.tenant)
	if all >= maxConversions {
		return nil, fmt.Errorf("%d images are waiting for conversion: %w", all, gang.ErrOverloaded)
	}
	if err := admit(own); err != nil {
		return nil, err
	}
	job := &conversion{reference: key.reference, turn: turn, started: time.Now(), done: make(chan struct{})}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.jobs[key] = job
	cs.queue <- func(ctx context.Context) { // the queue has room for every unfinished job
		err := cs.convert(ctx, job.turn, pull)
		if ctx.Err() != nil {
			err = gang.ErrNotLeading
		}
		cs.finish(job, pull, err)
	}
	return job, nil
}

func (cs *conversions) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-cs.queue:
			running.Go(func() { job(ctx) })
		}
	}
}

func (cs *conversions) finish(job *conversion, pull catalog.Pull, err error) {
	if err != nil {
		cs.cfg.Log.Warn("failed to import an image", "tenant", pull.Tenant, "image", pull.Ref, "error", err)
	}
	if errors.Is(err, catalog.ErrBuild) || errors.Is(err, errImportTimeout) { // a retry would take as long, and fail again
		err = gang.RefuseField("image", "%v", err)
	}
	if errors.As(err, new(*gang.RefusedError)) {
		cs.limits.refuse(time.Now(), pull, err)
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	job.ended, job.err = time.Now(), importError(job.reference, err)
	close(job.done)
}

var errImportTimeout = fmt.Errorf("the download and conversion took more than %s", importTimeout)

func (cs *conversions) convert(ctx context.Context, turn *semaphore.Weighted, pull catalog.Pull) error {
	for _, s := range []*semaphore.Weighted{turn, cs.slots} {
		if err := s.Acquire(ctx, 1); err != nil {
			return err
		}
		defer s.Release(1)
	}
	if _, stored := cs.table.tenantImage(pull); stored { // through another tag
		return nil
	}
	if err := cs.limits.refused(time.Now(), pull); err != nil { // while this job waited
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, importTimeout, errImportTimeout)
	defer cancel()
	cs.cfg.Log.Info("converting an image", "tenant", pull.Tenant, "image", pull.Ref)
	err := cs.cfg.TenantImages.ConvertFor(ctx, pull, func(dir string) error { return cs.publish(ctx, pull, dir) })
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

func (cs *conversions) publish(ctx context.Context, pull catalog.Pull, dir string) error {
	var files []weights.File
	for _, name := range []string{catalog.ImageFile, catalog.ImageConfigFile} {
		file, err := Pieces{cs.cfg.Blobs}.putFile(ctx, filepath.Join(dir, name))
		if err != nil {
			return err
		}
		file.Path = path.Join(catalog.TenantImageDir, name)
		files = append(files, file)
	}
	_, err := cs.content.publish(ctx, pull.Name(), pull.Ref.String(), files)
	return err
}
