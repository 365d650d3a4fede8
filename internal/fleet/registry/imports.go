package registry

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

const (
	maxQueuedImports = 64
	importTimeout    = 2 * time.Hour
	// importWait is for how long after its start requests wait for an import. It is below the API's timeout.
	importWait = 20 * time.Second
	// failureMemory is how long a failure is reported before the import is tried again.
	failureMemory = 10 * time.Second
	// Each failed build doubles that time. After maxBuilds in a row, the image is refused.
	maxBuilds = 5
	// buildMemory is how long failed builds are counted after the last attempt.
	buildMemory = time.Hour
)

// Images reads OCI registries. Errors that a retry cannot fix are *gang.RefusedError.
type Images interface {
	// Resolve returns REPOSITORY@DIGEST for a reference.
	Resolve(ctx context.Context, reference string) (string, error)
	// Convert builds a SIF file, which exists until use returns.
	// Its error wraps catalog.ErrBuild if the conversion itself failed.
	Convert(ctx context.Context, resolved string, use func(path string) error) error
}

// imports converts container images into versions, one at a time.
type imports struct {
	cfg     Config
	table   *table
	content *content
	queue   chan *importJob

	mu   sync.Mutex
	jobs map[string]*importJob // by reference
}

type importJob struct {
	image          string
	started, ended time.Time // ended is guarded by imports.mu
	done           chan struct{}
	err            error
	// failedBuilds includes those of earlier jobs for the image. It is guarded by imports.mu.
	failedBuilds int
}

// backoff is how long the job's failure is reported.
func (j *importJob) backoff() time.Duration {
	if j.failedBuilds == 0 || j.failedBuilds >= maxBuilds {
		return failureMemory
	}
	return failureMemory << (j.failedBuilds - 1)
}

func newImports(cfg Config, t *table, c *content) *imports {
	return &imports{cfg: cfg, table: t, content: c, queue: make(chan *importJob, maxQueuedImports), jobs: map[string]*importJob{}}
}

// ensure imports an image on first use. Later submissions do not contact its registry.
func (im *imports) ensure(ctx context.Context, image string) error {
	if _, err := im.table.get(catalog.ImagePrefix + image); !errors.Is(err, catalog.ErrNotFound) {
		return err
	}
	return im.pull(ctx, image)
}

func (im *imports) pull(ctx context.Context, image string) error {
	job, err := im.join(image)
	if err != nil {
		return err
	}
	select {
	case <-job.done:
		return job.err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(job.started.Add(importWait))):
		return fmt.Errorf("image %s is %w: wait for it with \"gangd model pull %[1]s\"", image, catalog.ErrConverting)
	}
}

// join returns the unfinished job for an image, starting one if necessary, or its recent failure.
func (im *imports) join(image string) (*importJob, error) {
	im.mu.Lock()
	defer im.mu.Unlock()
	maps.DeleteFunc(im.jobs, func(_ string, j *importJob) bool {
		age := time.Since(j.ended)
		return !j.ended.IsZero() && (j.err == nil || age > buildMemory || j.failedBuilds == 0 && age > failureMemory)
	})
	job := &importJob{image: image, started: time.Now(), done: make(chan struct{})}
	if last := im.jobs[image]; last != nil {
		if last.ended.IsZero() || time.Since(last.ended) <= last.backoff() {
			return last, last.err
		}
		job.failedBuilds = last.failedBuilds
	}
	select {
	case im.queue <- job:
		im.jobs[image] = job
		return job, nil
	default:
		return nil, fmt.Errorf("%d images are waiting for conversion: %w", maxQueuedImports, gang.ErrOverloaded)
	}
}

func (im *imports) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-im.queue:
			err := im.importImage(ctx, job.image)
			if ctx.Err() != nil {
				err = gang.ErrNotLeading
			}
			im.finish(job, err)
		}
	}
}

func (im *imports) finish(job *importJob, err error) {
	im.mu.Lock()
	defer im.mu.Unlock()
	if errors.Is(err, catalog.ErrBuild) {
		if job.failedBuilds++; job.failedBuilds >= maxBuilds {
			err = gang.RefuseField("image", "%v (%d attempts)", err, job.failedBuilds)
		}
	}
	if err != nil {
		im.cfg.Log.Warn("failed to import an image", "image", job.image, "error", err)
	}
	job.ended, job.err = time.Now(), importError(job.image, err)
	close(job.done)
}

func (im *imports) importImage(ctx context.Context, image string) error {
	ctx, cancel := context.WithTimeout(ctx, importTimeout)
	defer cancel()
	resolved, err := im.cfg.Images.Resolve(ctx, image)
	if err != nil {
		return err
	}
	name := catalog.ImagePrefix + image
	v, found, err := im.reuse(ctx, name, resolved)
	if err == nil && !found {
		v, err = im.convert(ctx, name, resolved)
	}
	if err != nil {
		return err
	}
	return im.table.update(name, func(m *catalog.Model) error {
		if _, err := m.Find(v.Digest); err != nil {
			return err
		}
		if v.Digest == m.Current {
			return nil // a tag that has not moved leaves a rollout alone
		}
		return m.Promote(v.Digest)
	})
}

// reuse lists an earlier conversion of the same image under name.
func (im *imports) reuse(ctx context.Context, name, resolved string) (_ catalog.Version, found bool, _ error) {
	if err := im.content.turn.Acquire(ctx, 1); err != nil {
		return catalog.Version{}, false, err
	}
	defer im.content.turn.Release(1)
	for _, m := range im.table.list() {
		for _, v := range m.Versions {
			if v.Source == resolved && m.Pin(v.Digest).Kind == gang.PinImage && m.Owner() == "" {
				return v, true, im.table.add(name, v)
			}
		}
	}
	return catalog.Version{}, false, nil
}

func (im *imports) convert(ctx context.Context, name, resolved string) (catalog.Version, error) {
	im.cfg.Log.Info("converting an image", "image", resolved)
	var file weights.File
	err := im.cfg.Images.Convert(ctx, resolved, func(path string) (err error) {
		file, err = Pieces{im.cfg.Blobs}.putFile(ctx, path)
		return err
	})
	if err != nil {
		return catalog.Version{}, err
	}
	return im.content.publish(ctx, name, resolved, []weights.File{file})
}
