package service

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
)

// enqueueTimeout is how long a request waits for the loop to take it. A request that times out has had no effect.
const takenWithin = 2 * time.Second

// storeTimeout limits a request's wait for an archive lookup, an image's removal or a gang's redaction.
const findWithin = 5 * time.Second

// Create accepts a video, and returns once it is durable. An error is a *gang.RefusedError or a *video.LimitError, or
// wraps video.ErrKeyTaken, gang.ErrOverloaded or gang.ErrNotLeading.
func (s *Studio) Create(ctx context.Context, ask video.Ask) (v video.View, receipt video.Receipt, err error) {
	t, err := s.leading()
	if err != nil {
		return v, receipt, err
	}
	r, err := s.record(ctx, t, ask)
	if err != nil {
		return v, receipt, err
	}
	if t.damaged[video.Key(r.ID)] {
		return v, receipt, fmt.Errorf("create video: %w by a video with a corrupt record: use a new key", video.ErrKeyTaken)
	}
	if ask.Key != "" {
		if before, found, err := s.archivedUnder(ctx, r); found || err != nil {
			return before, video.Receipt{Replayed: true}, err
		}
	}
	overBudget, err := s.cfg.Gangs.OverBudget(ctx, ask.Tenant)
	if err != nil {
		return v, receipt, err
	}
	release, err := s.pin(ctx, r)
	if err != nil {
		return v, receipt, err
	}
	defer release()
	if err := s.storeImages(ctx, r, ask); err != nil {
		s.dropImages(ctx, r)
		return v, receipt, err
	}
	a, err := s.request(ctx, t, func(reply int) video.Input {
		return video.Create{Record: *r, Again: ask.Again, Keyless: ask.Key == "", OverBudget: overBudget, Reply: reply}
	})
	switch {
	case err == nil && !a.Replayed:
		s.cfg.Metrics.accepted.Inc()
	case !errors.Is(err, gang.ErrOutcomeUnknown) && ctx.Err() == nil: // otherwise the video may exist, and need its images
		s.dropImages(ctx, r)
	}
	return a.Video, video.Receipt{Replayed: a.Replayed, Allowance: a.Allowance}, err
}

// newRecord returns the record of a new video, with its ID, plan and seed.
func (s *Studio) record(ctx context.Context, t *term, ask video.Ask) (*video.Record, error) {
	r := &video.Record{Tenant: ask.Tenant, Request: ask.WithImages()}
	plan, err := s.Estimate(ctx, ask.Tenant, &r.Request)
	if err != nil {
		return nil, err
	}
	r.Request.ImageSize = video.Size{} // not stored
	var lot [24]byte
	_, _ = rand.Read(lot[:]) // never fails
	key := ask.Key
	if key == "" {
		key = fmt.Sprintf("drawn %x", lot)
	}
	r.ID = video.NewID(t.held.SealKey(), ask.Tenant, key)
	r.Sum = r.Request.Sum(ask.Tenant)
	r.Plan = *plan
	r.Plan.Gang.Submitter = ask.Owner.Token
	r.Plan.Gang.User = ask.Owner.User
	r.Seed = int64(binary.BigEndian.Uint32(lot[:4]))
	if r.Request.Seed != nil {
		r.Seed = *r.Request.Seed
	}
	if r.Request.Webhook != "" {
		r.WebhookSecret = s.RequestSecret(t.held.SealKey(), ask.Tenant)
	}
	return r, nil
}

// findArchivedReplay returns the archived video that has the request's idempotency key, if there is one.
func (s *Studio) archivedUnder(ctx context.Context, r *video.Record) (v video.View, found bool, err error) {
	before, err := s.archived(ctx, r.ID)
	switch {
	case errors.Is(err, video.ErrNotFound):
		return v, false, s.checkNotDeleted(ctx, r.ID)
	case err != nil:
		return v, false, fmt.Errorf("look up the idempotency key: %w", err)
	case before.Sum != r.Sum:
		return v, false, fmt.Errorf("create video: %w: use a new key for each video", video.ErrKeyTaken)
	}
	return video.View{Record: before, Step: before.StepsDone, Steps: before.StepsTotal}, true, nil
}

// findArchived returns a video that is in the archive and not in Consul. If Consul has the video, it returns
// video.ErrNotFound, because a deleted video can stay in the archive for a short time.
func (s *Studio) archived(ctx context.Context, id video.ID) (video.Record, error) {
	known, err := read(ctx, s, func(d *video.Desk) (bool, error) { return d.Knows(id), nil })
	if err != nil {
		return video.Record{}, err
	}
	if known {
		return video.Record{}, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, findWithin)
	defer cancel()
	r, err := s.cfg.Archive.Find(ctx, id)
	if err != nil && !errors.Is(err, video.ErrNotFound) {
		err = fmt.Errorf("%w: %w", err, gang.ErrNotNow)
	}
	return r, err
}

// Cancel cancels a video. replayed is true if cancellation had already been requested. The error wraps
// video.ErrNotFound, or video.ErrEnded if it is too late.
func (s *Studio) Cancel(ctx context.Context, id video.ID) (v video.View, replayed bool, err error) {
	a, err := s.ask(ctx, func(reply int) video.Input { return video.Cancel{ID: id, Reply: reply} })
	return a.Video, a.Replayed, err
}

// Delete deletes a video from Consul or from the archive.
func (s *Studio) Delete(ctx context.Context, id video.ID) error {
	a, err := s.ask(ctx, func(reply int) video.Input { return video.Delete{ID: id, Reply: reply} })
	if err == nil && a.Video.State.Terminal() {
		// Normally the prompt is gone before the response. If not, Erase retries until it is.
		ctx, cancel := context.WithTimeout(ctx, findWithin)
		defer cancel()
		_ = s.cfg.Gangs.Redact(ctx, id.GangID())
	}
	if !errors.Is(err, video.ErrNotFound) {
		return err
	}
	r, err := s.archived(ctx, id)
	if err != nil {
		return err
	}
	if err := s.cfg.Gangs.Redact(ctx, id.GangID()); err != nil {
		return err
	}
	if err := s.markDeleted(ctx, &r); err != nil {
		return err
	}
	return s.cfg.Archive.Remove(ctx, &r)
}

// Catalog returns the current model catalog.
func (s *Studio) Catalog() *video.Catalog { return &s.settings.Load().Catalog }

// Video returns a video from Consul or from the archive.
func (s *Studio) Video(ctx context.Context, id video.ID) (video.View, error) {
	v, err := read(ctx, s, func(d *video.Desk) (video.View, error) { return d.View(id) })
	if errors.Is(err, video.ErrNotFound) {
		v.Record, err = s.archived(ctx, id)
		v.Step = v.StepsDone
		v.Steps = v.StepsTotal
	}
	return v, err
}

// Usage returns a tenant's daily usage and limits.
func (s *Studio) Usage(ctx context.Context, tenant string) (video.Statement, error) {
	return read(ctx, s, func(d *video.Desk) (video.Statement, error) {
		days, limits := d.UsageOf(tenant)
		return video.Statement{Days: days, Limits: limits}, nil
	})
}

// SignLink returns the signature of a download link for one file of a video.
func (s *Studio) SignLink(id video.ID, variant string, expires int64) (string, error) {
	t, err := s.leading()
	if err != nil {
		return "", err
	}
	return video.SignLink(t.held.SealKey(), id, variant, expires), nil
}

// Open returns a seekable reader for one of a video's files. The error wraps video.ErrNotFound if the file is gone.
func (s *Studio) Open(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error) {
	r, err := s.cfg.Blobs.Open(ctx, a.Key)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w", err, video.ErrNotFound)
	}
	return r, err
}

// Watch returns a channel that is signaled whenever the video changes, and a function that stops the watch.
func (s *Studio) Watch(id video.ID) (changed <-chan struct{}, forget func(), err error) {
	return s.watchers.Add(id)
}

// call sends a request to the state machine of the current term, and waits for the response.
func (s *Studio) ask(ctx context.Context, in func(reply int) video.Input) (video.Answer, error) {
	t, err := s.leading()
	if err != nil {
		return video.Answer{}, err
	}
	return s.request(ctx, t, in)
}

func (s *Studio) request(ctx context.Context, t *term, in func(reply int) video.Input) (video.Answer, error) {
	reply, answer, err := t.replies.Expect()
	if err != nil {
		return video.Answer{}, err
	}
	defer t.replies.Drop(reply)
	late := time.NewTimer(takenWithin)
	defer late.Stop()
	select {
	case t.requests <- in(reply):
	case <-late.C:
		return video.Answer{}, fmt.Errorf("the request timed out after %s in the write queue and was not processed: %w", takenWithin, gang.ErrOverloaded)
	case <-ctx.Done():
		return video.Answer{}, ctx.Err()
	case <-t.ctx.Done():
		return video.Answer{}, gang.ErrNotLeading
	}
	select {
	case value := <-answer:
		if err, failed := value.(error); failed {
			return video.Answer{}, err
		}
		a := value.(video.Answer)
		return a, a.Err
	case <-ctx.Done():
		return video.Answer{}, ctx.Err()
	}
}

// read runs a query on the loop's goroutine between two steps, so that it sees only committed state.
func read[T any](ctx context.Context, s *Studio, look func(*video.Desk) (T, error)) (T, error) {
	t, err := s.leading()
	if err != nil {
		var zero T
		return zero, err
	}
	type result struct {
		value T
		err   error
	}
	r, err := ask(ctx, t, func(d *video.Desk) result {
		value, err := look(d)
		return result{value, err}
	})
	return r.value, errors.Join(r.err, err)
}

func ask[T any](ctx context.Context, t *term, look func(*video.Desk) T) (T, error) {
	answer := make(chan T, 1)
	var zero T
	select {
	case t.queries <- func(d *video.Desk) { answer <- look(d) }:
		return <-answer, nil
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-t.ctx.Done():
		return zero, gang.ErrNotLeading
	}
}
