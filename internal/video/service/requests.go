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
const enqueueTimeout = 2 * time.Second

// storeTimeout limits a request's wait for an archive lookup, an image's removal or a gang's redaction.
const storeTimeout = 5 * time.Second

// Create accepts a video, and returns once it is durable. An error is a *gang.RefusedError or a *video.LimitError, or
// wraps video.ErrKeyTaken, gang.ErrOverloaded or gang.ErrNotLeading.
func (s *Service) Create(ctx context.Context, sub video.Submission) (v video.View, receipt video.Receipt, err error) {
	run, err := s.currentRun()
	if err != nil {
		return v, receipt, err
	}
	r, err := s.newRecord(ctx, run, sub)
	if err != nil {
		return v, receipt, err
	}
	if run.corrupt[video.Key(r.ID)] {
		return v, receipt, fmt.Errorf("create video: %w by a video with a corrupt record: use a new key", video.ErrKeyTaken)
	}
	if sub.Key != "" {
		if existing, found, err := s.findArchivedReplay(ctx, r); found || err != nil {
			return existing, video.Receipt{Replayed: true}, err
		}
	}
	overBudget, err := s.cfg.Gangs.OverBudget(ctx, sub.Tenant)
	if err != nil {
		return v, receipt, err
	}
	release, err := s.pin(ctx, r)
	if err != nil {
		return v, receipt, err
	}
	defer release()
	return s.store(ctx, run, r, sub, overBudget)
}

// store stores a new video's images, and passes the video to the state machine.
func (s *Service) store(ctx context.Context, run *loopRun, r *video.Record, sub video.Submission, overBudget string) (video.View, video.Receipt, error) {
	if err := s.storeImages(ctx, r, sub); err != nil {
		s.dropImages(ctx, r)
		return video.View{}, video.Receipt{}, err
	}
	resp, err := s.callInRun(ctx, run, func(replyID int) video.Input {
		return video.Create{Record: *r, Retry: sub.Retry, Keyless: sub.Key == "", OverBudget: overBudget, ReplyID: replyID}
	})
	switch {
	case err == nil && !resp.Replayed:
		s.cfg.Metrics.accepted.Inc()
	case !errors.Is(err, gang.ErrOutcomeUnknown) && ctx.Err() == nil: // otherwise the video may exist, and would need its images
		s.dropImages(ctx, r)
	}
	return resp.Video, video.Receipt{Replayed: resp.Replayed, Allowance: resp.Allowance}, err
}

// newRecord returns the record of a new video, with its ID, plan and seed.
func (s *Service) newRecord(ctx context.Context, run *loopRun, sub video.Submission) (*video.Record, error) {
	r := &video.Record{Tenant: sub.Tenant, Request: sub.WithImages()}
	plan, err := s.Estimate(ctx, sub.Tenant, &r.Request)
	if err != nil {
		return nil, err
	}
	r.Request.ImageSize = video.Size{} // not stored
	var random [24]byte
	_, _ = rand.Read(random[:]) // never fails
	key := sub.Key
	if key == "" {
		key = fmt.Sprintf("drawn %x", random)
	}
	r.ID = video.NewID(run.leadership.SealKey(), sub.Tenant, key)
	r.Sum = r.Request.Sum(sub.Tenant)
	r.Plan = *plan
	r.Plan.Gang.Submitter = sub.Owner.Token
	r.Plan.Gang.User = sub.Owner.User
	r.Seed = int64(binary.BigEndian.Uint32(random[:4]))
	if r.Request.Seed != nil {
		r.Seed = *r.Request.Seed
	}
	if r.Request.Webhook != "" {
		r.WebhookSecret = s.RequestSecret(run.leadership.SealKey(), sub.Tenant)
	}
	return r, nil
}

// findArchivedReplay returns the archived video that has the request's idempotency key, if there is one.
func (s *Service) findArchivedReplay(ctx context.Context, r *video.Record) (v video.View, found bool, err error) {
	existing, err := s.findArchived(ctx, r.ID)
	switch {
	case errors.Is(err, video.ErrNotFound):
		return v, false, s.checkNotDeleted(ctx, r.ID)
	case err != nil:
		return v, false, fmt.Errorf("look up the idempotency key: %w", err)
	case existing.Sum != r.Sum:
		return v, false, fmt.Errorf("create video: %w: use a new key for each video", video.ErrKeyTaken)
	}
	return video.View{Record: existing, Step: existing.StepsDone, Steps: existing.StepsTotal}, true, nil
}

// findArchived returns a video that is in the archive and not in Consul. If Consul has the video, it returns
// video.ErrNotFound, because a deleted video can stay in the archive for a short time.
func (s *Service) findArchived(ctx context.Context, id video.ID) (video.Record, error) {
	known, err := read(ctx, s, func(m *video.StateMachine) (bool, error) { return m.Has(id), nil })
	if err != nil {
		return video.Record{}, err
	}
	if known {
		return video.Record{}, fmt.Errorf("look up video %s: %w", id, video.ErrNotFound)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	r, err := s.cfg.Archive.Find(ctx, id)
	if err != nil && !errors.Is(err, video.ErrNotFound) {
		err = fmt.Errorf("%w: %w", err, gang.ErrNotNow)
	}
	return r, err
}

// Cancel cancels a video. replayed is true if cancellation had already been requested. The error wraps
// video.ErrNotFound, or video.ErrEnded if it is too late.
func (s *Service) Cancel(ctx context.Context, id video.ID) (v video.View, replayed bool, err error) {
	resp, err := s.call(ctx, func(replyID int) video.Input { return video.Cancel{ID: id, ReplyID: replyID} })
	return resp.Video, resp.Replayed, err
}

// Delete deletes a video from Consul or from the archive.
func (s *Service) Delete(ctx context.Context, id video.ID) error {
	resp, err := s.call(ctx, func(replyID int) video.Input { return video.Delete{ID: id, ReplyID: replyID} })
	if err == nil && resp.Video.State.Terminal() {
		// This normally removes the prompt before the response. If it fails, the Erase task retries until it succeeds.
		ctx, cancel := context.WithTimeout(ctx, storeTimeout)
		defer cancel()
		_ = s.redactGangs(ctx, id)
	}
	if !errors.Is(err, video.ErrNotFound) {
		return err
	}
	r, err := s.findArchived(ctx, id)
	if err != nil {
		return err
	}
	if err := s.redactGangs(ctx, id); err != nil {
		return err
	}
	if err := s.markDeleted(ctx, &r); err != nil {
		return err
	}
	return s.cfg.Archive.Remove(ctx, &r)
}

// Catalog returns the current model catalog.
func (s *Service) Catalog() *video.Catalog { return &s.settings.Load().Catalog }

// Video returns a video from Consul or from the archive.
func (s *Service) Video(ctx context.Context, id video.ID) (video.View, error) {
	v, err := read(ctx, s, func(m *video.StateMachine) (video.View, error) { return m.View(id) })
	if errors.Is(err, video.ErrNotFound) {
		v.Record, err = s.findArchived(ctx, id)
		v.Step = v.StepsDone
		v.Steps = v.StepsTotal
	}
	return v, err
}

// Usage returns a tenant's daily usage and limits.
func (s *Service) Usage(ctx context.Context, tenant string) (video.UsageReport, error) {
	run, err := s.currentRun()
	if err != nil {
		return video.UsageReport{}, err
	}
	account := video.AccountID(run.leadership.SealKey(), tenant)
	return read(ctx, s, func(m *video.StateMachine) (video.UsageReport, error) {
		days, limits := m.UsageOf(tenant)
		return video.UsageReport{Account: account, Days: days, Limits: limits}, nil
	})
}

// UsageSince returns each tenant's total usage from a UTC date on.
func (s *Service) UsageSince(ctx context.Context, firstDay string) ([]video.Usage, error) {
	return read(ctx, s, func(m *video.StateMachine) ([]video.Usage, error) { return m.UsageSince(firstDay), nil })
}

// SignLink returns the signature of a download link for one file of a video.
func (s *Service) SignLink(id video.ID, variant string, expires int64) (string, error) {
	run, err := s.currentRun()
	if err != nil {
		return "", err
	}
	return video.SignLink(run.leadership.SealKey(), id, variant, expires), nil
}

// Open returns a seekable reader for one of a video's files. The error wraps video.ErrNotFound if the file is gone.
func (s *Service) Open(ctx context.Context, file gang.Artifact) (io.ReadSeekCloser, error) {
	r, err := s.cfg.Blobs.Open(ctx, file.Key)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, fmt.Errorf("%w: %w", err, video.ErrNotFound)
	}
	return r, err
}

// Watch returns a channel that is signaled whenever the video changes, and a function that stops the watch.
func (s *Service) Watch(id video.ID) (changed <-chan struct{}, stop func(), err error) {
	return s.watchers.Add(id)
}

// call sends a request to the state machine of the current term, and waits for the response.
func (s *Service) call(ctx context.Context, in func(replyID int) video.Input) (video.Response, error) {
	run, err := s.currentRun()
	if err != nil {
		return video.Response{}, err
	}
	return s.callInRun(ctx, run, in)
}

func (s *Service) callInRun(ctx context.Context, run *loopRun, in func(replyID int) video.Input) (video.Response, error) {
	replyID, response, err := run.replies.Expect()
	if err != nil {
		return video.Response{}, err
	}
	defer run.replies.Drop(replyID)
	timeout := time.NewTimer(enqueueTimeout)
	defer timeout.Stop()
	select {
	case run.requests <- in(replyID):
	case <-timeout.C:
		return video.Response{}, fmt.Errorf("the request timed out after %s in the write queue and was not processed: %w", enqueueTimeout, gang.ErrOverloaded)
	case <-ctx.Done():
		return video.Response{}, ctx.Err()
	case <-run.ctx.Done():
		return video.Response{}, gang.ErrNotLeading
	}
	select {
	case value := <-response:
		if err, failed := value.(error); failed {
			return video.Response{}, err
		}
		resp := value.(video.Response)
		return resp, resp.Err
	case <-ctx.Done():
		return video.Response{}, ctx.Err()
	}
}

// read runs a query on the loop's goroutine between two steps, so that it sees only committed state.
func read[T any](ctx context.Context, s *Service, query func(*video.StateMachine) (T, error)) (T, error) {
	run, err := s.currentRun()
	if err != nil {
		var zero T
		return zero, err
	}
	type result struct {
		value T
		err   error
	}
	r, err := readInRun(ctx, run, func(m *video.StateMachine) result {
		value, err := query(m)
		return result{value, err}
	})
	return r.value, errors.Join(r.err, err)
}

func readInRun[T any](ctx context.Context, run *loopRun, query func(*video.StateMachine) T) (T, error) {
	result := make(chan T, 1)
	var zero T
	select {
	case run.queries <- func(m *video.StateMachine) { result <- query(m) }:
		return <-result, nil
	case <-ctx.Done():
		return zero, ctx.Err()
	case <-run.ctx.Done():
		return zero, gang.ErrNotLeading
	}
}
