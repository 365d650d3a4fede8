package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/fleet/image"
	"github.com/gangd/gangd/internal/gang"
)

// imageImporter imports the OCI references of the operator and of tenants as versions.
type imageImporter struct {
	cfg     Config
	table   *table
	content *contentStore
	imports *importQueue
	quota   *imageQuota
	limits  pullLimits
	pulls   singleflight.Group // merges the operator's concurrent pulls of one reference
}

// ensure imports a template's image on first use. Later submissions do not contact its registry.
func (importer *imageImporter) ensure(ctx context.Context, reference string) error {
	if _, err := importer.table.get(catalog.ImagePrefix + reference); !errors.Is(err, catalog.ErrNotFound) {
		return err
	}
	for _, job := range importer.imports.unfinished() {
		if job.pull.Name() == catalog.ImagePrefix+reference && time.Since(job.started) > firstWait {
			return job.progress() // do not wait, or the videos that need this image would occupy the workers that start all videos
		}
	}
	return importer.pull(ctx, reference)
}

// pull updates a template's image. Many videos may wait for it, so they share one lookup and its failure.
func (importer *imageImporter) pull(ctx context.Context, reference string) error {
	pull, err := catalog.OperatorPull(reference)
	if err != nil {
		return err
	}
	select {
	case result := <-importer.pulls.DoChan(reference, func() (any, error) {
		ctx := context.WithoutCancel(ctx)
		if err := importer.imports.await(ctx, pull); err != nil {
			return nil, err
		}
		_, err := importer.fetch(ctx, pull)
		if err != nil && !errors.Is(err, catalog.ErrConverting) {
			importer.imports.recordFailure(pull, err)
		}
		return nil, err
	}):
		return result.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// fetch returns the version that a reference currently points to, and imports it unless its owner already has it. A
// stored digest needs neither the OCI registry nor credentials, unless its grant has been revoked.
func (importer *imageImporter) fetch(ctx context.Context, pull catalog.Pull) (v catalog.Version, err error) {
	if _, found := importer.table.reusableImage(pull, pull.Ref.Digest); found {
		return importer.adopt(ctx, pull, &image.Image{Target: pull.Ref.Digest, Digest: pull.Ref.Digest}, false)
	}
	stored := func(digest string) bool { _, found := importer.table.image(pull, digest); return found }
	im, err := image.Resolve(ctx, pull, stored)
	if err != nil {
		importer.logCredentialsError(pull, err)
		return v, importError(pull, err)
	}
	ownAccess := !pull.UsesGrant()
	if len(im.Layers) == 0 {
		return importer.adopt(ctx, pull, im, ownAccess)
	}
	if err := importer.limits.cachedRefusal(time.Now(), pull, im.Digest); err != nil {
		return v, err
	}
	job, err := importer.imports.start(pull, im,
		func(pending int) error { return importer.quota.checkQuota(ctx, pull, pending) },
		func(ctx context.Context, job *importJob) (catalog.Version, error) {
			if !stored(im.Digest) { // another tag may have been imported while the job waited
				if err := importer.importImage(ctx, job); err != nil {
					return catalog.Version{}, err
				}
			}
			return importer.adopt(ctx, pull, im, ownAccess)
		})
	if err != nil {
		return v, err
	}
	return job.wait(ctx)
}

func (importer *imageImporter) importImage(ctx context.Context, job *importJob) error {
	pull := job.pull
	im := job.image
	if err := importer.limits.cachedRefusal(time.Now(), pull, im.Digest); err != nil {
		return err
	}
	importer.cfg.Log.Info("importing an image", "tenant", pull.Tenant, "image", pull.Ref, "digest", im.Digest)
	layers := &layerImport{content: importer.content, imports: importer.imports, job: job}
	files, err := layers.store(ctx)
	importer.logCredentialsError(pull, err)
	if errors.As(err, new(image.ContentError)) {
		importer.limits.cacheRefusal(time.Now(), pull, im.Digest, err)
	} else if errors.Is(err, image.ErrUnverified) {
		err = importer.limits.countUnverified(time.Now(), pull, im.Digest, err)
	}
	if err == nil { // evict only after the download, so that a failed import costs the tenant no stored image
		err = importer.quota.evictFor(ctx, pull)
	}
	if err == nil {
		origin := catalog.Version{Source: catalog.LayeredSource(pull.Ref.Repository(), im.Digest), NeedsGrant: pull.UsesGrant()}
		_, err = importer.content.publish(ctx, pull.Name(), origin, files)
	}
	if err := layers.finish(ctx, err == nil); err != nil && ctx.Err() == nil {
		importer.cfg.Log.Warn("failed to clean up after an image import", "image", pull.Ref, "error", err)
	}
	return err
}

// logCredentialsError logs the details if err is a failure of the agent's credentials. The error's own message omits them.
func (importer *imageImporter) logCredentialsError(pull catalog.Pull, err error) {
	if failed, ok := errors.AsType[*image.CredentialsError](err); ok {
		importer.cfg.Log.Warn("failed to read the agent's Docker credentials",
			"tenant", pull.Tenant, "image", pull.Ref, "timed_out", failed.TimedOut, "error", failed.Detail)
	}
}

// adopt records that the reference points to a stored image, and makes the operator's image current. ownAccess is
// true if the OCI registry has just let the owner read the image without the agent's credentials.
func (importer *imageImporter) adopt(ctx context.Context, pull catalog.Pull, im *image.Image, ownAccess bool) (catalog.Version, error) {
	if pull.Tenant == "" { // the version may belong to another name, so block garbage collection until it is added to this name
		if err := importer.content.exclusive.Acquire(ctx, 1); err != nil {
			return catalog.Version{}, err
		}
		defer importer.content.exclusive.Release(1)
	}
	v, found := importer.table.image(pull, im.Digest)
	if !found {
		return v, removedError(pull)
	}
	if pull.Tenant == "" {
		if err := importer.table.add(pull.Name(), v); err != nil {
			return v, err
		}
	}
	err := importer.table.updateIfChanged(pull.Name(), func(m *catalog.Model) error {
		if !m.Has(v.Digest) {
			return catalog.ErrNotFound
		}
		if ownAccess {
			m.ClearNeedsGrant(v.Digest)
		}
		if im.Target != v.OCIDigest() {
			m.SetAlias(im.Target, v.Digest)
		}
		if pull.Ref.Digest == "" { // if the reference has both, the tag was not looked up, so it gets no alias
			m.SetAlias(pull.Ref.Tag, v.Digest)
		}
		if pull.Tenant != "" || v.Digest == m.Current { // a tag that has not moved must not end a rollout
			return nil
		}
		return m.Promote(v.Digest)
	})
	if errors.Is(err, catalog.ErrNotFound) {
		err = removedError(pull)
	}
	return v, err
}

// image finds the stored image with a tag or OCI digest. For the operator it searches all of the operator's names,
// because they share their images.
func (t *table) image(pull catalog.Pull, id string) (catalog.Version, bool) {
	model, _ := t.get(pull.Name())
	v, found := model.Image(id)
	if !found && pull.Tenant == "" {
		for _, m := range t.imagesOf("") {
			v, found = m.Image(id)
			if found {
				break
			}
		}
	}
	return v, found
}

// reusableImage is like image, for callers that do not contact the OCI registry. It omits an image whose grant has
// been revoked.
func (t *table) reusableImage(pull catalog.Pull, id string) (catalog.Version, bool) {
	v, found := t.image(pull, id)
	return v, found && pull.MayReuse(v)
}

func (t *table) imagesOf(owner string) []catalog.Model {
	return slices.DeleteFunc(t.list(), func(m catalog.Model) bool { return m.Owner() != owner || m.Pin(m.Current).Kind != gang.PinImage })
}

func removedError(pull catalog.Pull) error {
	return fmt.Errorf("image %s has just been replaced or removed: %w", pull.Ref, gang.ErrNotNow)
}

// importError wraps gang.ErrNotNow around a failure that a retry may fix. It flattens most causes to text, because
// the API would otherwise report them with other codes.
func importError(pull catalog.Pull, err error) error {
	if err == nil || errors.As(err, new(*gang.RefusedError)) {
		return err
	}
	if !errors.Is(err, image.ErrUnavailable) {
		err = errors.New(err.Error())
	}
	return fmt.Errorf("import image %s: %w: %w", pull.Ref, err, gang.ErrNotNow)
}
