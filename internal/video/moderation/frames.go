package moderation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/priority"
	"golang.org/x/sync/errgroup"
)

// Sampling returns the options for the samples that ReviewFrames needs.
func (r *Reviewer) Sampling() media.Options {
	return media.Options{Images: r.config.Classifier != nil, Fingerprints: len(r.config.Images) > 0}
}

// Frames holds the samples of one video. It caches the classifier's results, so that a retry sends only the remaining frames.
type Frames struct {
	Rank    priority.Rank
	Samples []media.Sample

	by      *Classifier
	answers map[int]opinion // by batch
}

// Classified returns the number of batches for which the classifier has returned a result.
func (f *Frames) Answered() int { return len(f.answers) }

// classify sends the remaining batches to the classifier. It starts no more once one has failed or was flagged.
func (f *Frames) classify(ctx context.Context, c *Classifier, batches [][][]byte) error {
	if f.by != c {
		f.by = c
		f.answers = make(map[int]opinion)
	}
	var mu sync.Mutex
	var stop atomic.Bool
	var requests errgroup.Group
	requests.SetLimit(maxRequestsPerVideo)
	earlier := maps.Clone(f.answers)
	for i, batch := range batches {
		requests.Go(func() error {
			if _, answered := earlier[i]; answered || stop.Load() {
				return nil
			}
			o, err := c.ask(ctx, f.Rank, "", batch...)
			if ctx.Err() == nil {
				c.frameFailures.record(err, true)
			}
			stop.CompareAndSwap(false, err != nil || len(o.categories) > 0)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				f.answers[i] = o
			}
			return err
		})
	}
	return requests.Wait()
}

// ReviewFrames reviews the sampled frames of a video. An error means that there is no verdict.
func (r *Reviewer) ReviewFrames(ctx context.Context, tenant string, of *Frames) (Verdict, error) {
	frames := of.Samples
	seen := make([]looks, len(frames))
	pictures := make([][]byte, len(frames))
	for i, f := range frames {
		seen[i] = f.Fingerprints
		pictures[i] = f.JPEG
	}
	need := r.Sampling()
	if len(frames) == 0 && need != (media.Options{}) || need.Images && slices.ContainsFunc(pictures, func(p []byte) bool { return len(p) == 0 }) {
		return Verdict{}, fmt.Errorf("%w: the decoder returned no frames, or an empty one", ErrImage)
	}
	v := r.verdict(tenant)
	r.compare(&v, seen)
	classifier := r.config.Classifier
	if v.Flagged || classifier == nil {
		return v.fitted(), nil
	}

	v.By = append(v.By, byClassifier)
	batches := slices.Collect(slices.Chunk(pictures, classifier.config.Batch))
	err := of.classify(ctx, classifier, batches)
	for i, o := range of.answers {
		v.heed(o)
		if !o.ignoredImages {
			v.Frames += len(batches[i])
		}
	}
	if err != nil && !v.Flagged { // one flagged frame decides
		return Verdict{}, fmt.Errorf("review the frames of a video: %w", err)
	}
	return v.fitted(), nil
}
