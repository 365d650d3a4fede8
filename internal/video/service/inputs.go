package service

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
)

// storeImages normalizes and stores a request's images before the video exists. After an error, the caller must call
// dropImages to remove the images that were stored.
func (s *Service) storeImages(ctx context.Context, r *video.Record, sub video.Submission) error {
	if len(sub.Image) > 0 {
		stored, err := s.storeImage(ctx, r, "input_reference", sub.Image)
		if err != nil {
			return err
		}
		r.Request.Image = &stored
	}
	for _, name := range slices.Sorted(maps.Keys(sub.Images)) {
		stored, err := s.storeImage(ctx, r, name, sub.Images[name].Content)
		if err != nil {
			return err
		}
		r.Request.Images[name] = stored
	}
	return nil
}

// storeImage normalizes and stores one image. It uses a new prefix each time, so that a refused request can remove
// its images without affecting another request with the same idempotency key.
func (s *Service) storeImage(ctx context.Context, r *video.Record, field string, content []byte) (gang.Artifact, error) {
	size, err := video.ParseSize(r.Plan.Size)
	if err != nil {
		return gang.Artifact{}, err
	}
	content, contentType, err := s.settings.Load().Review.NormalizeImage(ctx, content, size)
	if refused, ok := errors.AsType[*gang.RefusedError](err); ok {
		refused.Field = field
	}
	if err != nil {
		return gang.Artifact{}, err
	}
	stored, err := s.cfg.Blobs.PutContent(ctx, video.InputPrefix(r.ID)+strings.ToLower(rand.Text())+"/", bytes.NewReader(content), "", contentType)
	if err != nil {
		return gang.Artifact{}, fmt.Errorf("store the image: %w: %w", err, gang.ErrNotNow)
	}
	return stored, nil
}

// dropImages removes the stored images of a request that created no video.
func (s *Service) dropImages(ctx context.Context, r *video.Record) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	for _, image := range r.Request.StoredImages() {
		if image.Key == "" {
			continue
		}
		if err := s.cfg.Blobs.Remove(ctx, image.Key); err != nil {
			s.cfg.Log.Warn("failed to delete the image of a rejected request", "key", image.Key, "error", err)
		}
	}
}

// review moderates the prompt together with the text inputs and the first frame, then each image input.
func (s *Service) review(ctx context.Context, a video.Review) (video.Verdict, error) {
	review := s.settings.Load().Review
	text := review.PromptText(a.Tenant, a.Request.Prompt, a.Request.Negative)
	for _, name := range slices.Sorted(maps.Keys(a.Request.Texts)) {
		text += "\n" + a.Request.Texts[name]
	}
	reviewPair := func(text string, image *gang.Artifact) (video.Verdict, error) {
		var content bytes.Buffer
		if image != nil {
			if err := s.cfg.Blobs.Fetch(ctx, *image, &content); err != nil {
				return video.Verdict{}, imageFetchError(a.ID, err)
			}
		}
		return review.Prompt(ctx, a.Tenant, text, content.Bytes())
	}
	verdict, err := reviewPair(text, a.Request.Image)
	for _, name := range slices.Sorted(maps.Keys(a.Request.Images)) {
		if err != nil || verdict.Flagged {
			break
		}
		earlierScores := verdict.Scores
		verdict, err = reviewPair("", new(a.Request.Images[name]))
		verdict.Image = verdict.Flagged
		for category, score := range verdict.Scores { // adding categories would break the limit on the record's size
			verdict.Scores[category] = max(score, earlierScores[category])
		}
	}
	verdict.Stage = "input"
	verdict.At = time.Now().UnixMilli()
	return verdict, err
}

func imageFetchError(id video.ID, err error) error {
	if !errors.Is(err, blob.ErrNotFound) && !errors.Is(err, blob.ErrDamaged) {
		err = fmt.Errorf("%w: %w", video.ErrStoreOutage, err)
	}
	return fmt.Errorf("fetch an image of %s: %w", id, err)
}
