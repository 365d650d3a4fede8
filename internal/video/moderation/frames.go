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

// Frames holds the samples of one video. It caches the classifier's results, so that a retry sends only the
// remaining frames.
type Frames struct {
	Rank    priority.Rank
	Samples []media.Sample

	classifier *Classifier
	results    map[int]classification // keyed by batch index
}

// Classified returns the number of batches for which the classifier has returned a result.
func (f *Frames) Classified() int { return len(f.results) }

// classify sends the remaining batches to the classifier. It starts no more once one has failed or was flagged.
func (f *Frames) classify(ctx context.Context, c *Classifier, batches [][][]byte) error {
	if f.classifier != c {
		f.classifier = c
		f.results = make(map[int]classification)
	}
	var mu sync.Mutex
	var stop atomic.Bool
	var requests errgroup.Group
	requests.SetLimit(maxRequestsPerVideo)
	earlier := maps.Clone(f.results)
	for i, batch := range batches {
		requests.Go(func() error {
			if _, done := earlier[i]; done || stop.Load() {
				return nil
			}
			result, err := c.classify(ctx, f.Rank, "", batch...)
			if ctx.Err() == nil {
				c.frameFailures.record(err, true)
			}
			stop.CompareAndSwap(false, err != nil || len(result.categories) > 0)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				f.results[i] = result
			}
			return err
		})
	}
	return requests.Wait()
}

// ReviewFrames reviews the sampled frames of a video. An error means that there is no verdict.
func (r *Reviewer) ReviewFrames(ctx context.Context, tenant string, input *Frames) (Verdict, error) {
	frames := input.Samples
	hashes := make([]fingerprints, len(frames))
	pictures := make([][]byte, len(frames))
	for i, f := range frames {
		hashes[i] = f.Fingerprints
		pictures[i] = f.JPEG
	}
	sampling := r.Sampling()
	if len(frames) == 0 && sampling != (media.Options{}) || sampling.Images && slices.ContainsFunc(pictures, func(p []byte) bool { return len(p) == 0 }) {
		return Verdict{}, fmt.Errorf("%w: the decoder returned no frames, or an empty one", ErrImage)
	}
	v := r.newVerdict(tenant)
	r.matchImages(&v, hashes)
	classifier := r.config.Classifier
	if v.Flagged || classifier == nil {
		return v.truncated(), nil
	}

	v.By = append(v.By, byClassifier)
	batches := slices.Collect(slices.Chunk(pictures, classifier.config.Batch))
	err := input.classify(ctx, classifier, batches)
	for i, result := range input.results {
		v.merge(result)
		if !result.ignoredImages {
			v.Frames += len(batches[i])
		}
	}
	if err != nil && !v.Flagged { // one flagged frame is enough for a verdict
		return Verdict{}, fmt.Errorf("review the frames of a video: %w", err)
	}
	return v.truncated(), nil
}
