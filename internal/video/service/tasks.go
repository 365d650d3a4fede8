package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/video"
)

// The timeouts of tasks. The state machine retries a task that times out.
const (
	gangTimeout    = 30 * time.Second
	reviewTimeout  = time.Minute
	blobTimeout    = 2 * time.Minute
	webhookTimeout = time.Minute
)

// maxClockSkew is the assumed maximum difference between the clocks of two agents. It can be generous, because a
// deleted video's idempotency key is reusable only after a day.
const maxClockSkew = time.Hour

// startTask runs do in the pool with a timeout, and passes its result, if any, to the state machine.
func (s *Service) startTask(run *loopRun, k taskKind, id video.ID, timeout time.Duration, do func(context.Context) video.Input) {
	run.pool.add(task{k, id, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		if in := do(ctx); in != nil {
			run.send(in)
		}
	}})
}

// perform executes an action. Responses, notifications and logs are handled inline, and slow actions become tasks.
func (s *Service) perform(run *loopRun, a video.Action) {
	task := func(k taskKind, id video.ID, timeout time.Duration, do func(context.Context) video.Input) {
		s.startTask(run, k, id, timeout, do)
	}
	switch a := a.(type) {
	case video.Response:
		run.replies.Deliver(a.ReplyID, a)
	case video.Changed:
		s.watchers.Notify(a.ID)
	case video.InternalError:
		s.cfg.Metrics.faults.Inc()
		s.cfg.Log.Error("internal error", "error", a.Err)
	case video.Log:
		s.cfg.Log.Info(a.Text, a.Args...)
	case video.Subscribe: // not a task, because it must precede the response to the request that caused it
		_ = s.cfg.Endings.Subscribe(run.ctx, a.Tenants) // fails only at the end of the term
	case video.Review:
		task(reviewTask, a.ID, reviewTimeout, func(ctx context.Context) video.Input {
			verdict, err := s.review(ctx, a)
			return video.Reviewed{ID: a.ID, Verdict: verdict, Err: err}
		})
	case video.StartGang:
		task(submitTask, a.ID, gangTimeout, func(ctx context.Context) video.Input {
			return video.Started{ID: a.ID, Gang: a.Gang, Err: s.submitGang(ctx, a)}
		})
	case video.StopGang:
		task(cancelTask, a.ID, gangTimeout, func(ctx context.Context) video.Input {
			_, err := s.cfg.Gangs.Cancel(ctx, a.Gang)
			s.changedGangs.add(a.Gang)
			return video.Stopped{ID: a.ID, Gang: a.Gang, Err: err}
		})
	case video.RenderTests:
		task(submitTask, "", gangTimeout, func(ctx context.Context) video.Input {
			s.renderTests(ctx, run, a)
			return nil
		})
	case video.Inspect:
		s.startValidation(run, a)
	case video.Publish:
		task(blobTask, a.ID, blobTimeout, func(ctx context.Context) video.Input {
			return video.Published{ID: a.ID, Err: s.publish(ctx, run.leadership.Fence(), a)}
		})
	case video.Erase:
		s.validations.remove(a.ID, nil)
		task(blobTask, a.ID, blobTimeout, func(ctx context.Context) video.Input {
			return video.Erased{ID: a.ID, Err: errors.Join(s.erase(ctx, a.ID), s.purgeGangs(ctx, a.ID, a.Logs))}
		})
	case video.Purge:
		task(blobTask, a.ID, blobTimeout, func(ctx context.Context) video.Input {
			if err := errors.Join(s.cfg.Blobs.Remove(ctx, video.ManifestKey(a.ID)), s.purgeGangs(ctx, a.ID, a.Logs)); err != nil {
				s.cfg.Log.Warn("failed to remove a publication fence", "video", a.ID, "error", err)
			}
			return nil
		})
	case video.Archive:
		task(blobTask, a.Record.ID, blobTimeout, func(ctx context.Context) video.Input {
			return video.Archived{ID: a.Record.ID, Err: s.archive(ctx, &a.Record)}
		})
	case video.Send:
		task(webhookTask, "", webhookTimeout, func(ctx context.Context) video.Input {
			return video.Sent{ID: a.Delivery.ID, Result: s.cfg.Sender.Send(ctx, a)}
		})
	}
}

func (s *Service) archive(ctx context.Context, r *video.Record) error {
	if r.Deleted {
		return s.markDeleted(ctx, r)
	}
	return s.cfg.Archive.Keep(ctx, *r)
}

// submitGang submits a video's gang, unless the gang already exists in Consul or in the archive.
func (s *Service) submitGang(ctx context.Context, a video.StartGang) error {
	existing, err := s.cfg.Gangs.Gang(ctx, a.Gang)
	switch {
	case errors.Is(err, gang.ErrNotFound):
		if a.Gang == a.ID.SecondGangID() { // the first gang's output is unwanted, and moderation may have blocked it
			if err := s.removeOutput(ctx, a.ID.GangID()); err != nil {
				return err
			}
		}
		_, err = s.cfg.Gangs.Submit(ctx, []gang.Spec{a.Spec})
	case err == nil && existing.Accepted < a.Accepted-maxClockSkew.Milliseconds():
		return gang.Refuse("the idempotency key belongs to a deleted video: use a new key for each video")
	}
	s.changedGangs.add(a.Gang)
	return err
}

// publish writes the video's manifest, which can be written only once. It also succeeds if an earlier attempt or
// leader has published the same video file.
func (s *Service) publish(ctx context.Context, fence gang.Fence, a video.Publish) error {
	manifest := video.Manifest{Video: a.ID, Gang: a.Gang, Fence: fence, Files: &a.Files}
	err := s.cfg.Blobs.Publish(ctx, video.ManifestKey(a.ID), manifest)
	if !errors.Is(err, blob.ErrAlreadyPublished) {
		return err
	}
	var existing video.Manifest
	if err := s.cfg.Blobs.ReadManifest(ctx, video.ManifestKey(a.ID), &existing); err != nil {
		return err
	}
	if existing.Files == nil || existing.Files.Video != a.Files.Video {
		return fmt.Errorf("publish %s: %w", a.ID, err)
	}
	return nil
}

// erase removes a video's files. It also removes the video from the archive, because archiving may have been in
// flight. If the video has no manifest, erase writes an empty one to block a late publication.
func (s *Service) erase(ctx context.Context, id video.ID) error {
	if r, err := s.cfg.Archive.Find(ctx, id); err == nil {
		if err := s.cfg.Archive.Remove(ctx, &r); err != nil {
			return err
		}
	} else if !errors.Is(err, video.ErrNotFound) {
		return err
	}
	err := s.cfg.Blobs.Publish(ctx, video.ManifestKey(id), video.Manifest{Video: id, Gang: id.GangID(), Deleted: true})
	if err != nil && !errors.Is(err, blob.ErrAlreadyPublished) {
		return err
	}
	for _, gangID := range id.GangIDs() {
		if err := s.removeOutput(ctx, gangID); err != nil {
			return err
		}
	}
	inputs, err := s.cfg.Blobs.Keys(ctx, video.InputPrefix(id))
	if err != nil {
		return err
	}
	return s.cfg.Blobs.Remove(ctx, inputs...)
}

// removeOutput removes a gang's result and its manifest.
func (s *Service) removeOutput(ctx context.Context, id gang.ID) error {
	keys, err := s.cfg.Blobs.Keys(ctx, gang.ResultPrefix(id))
	if err != nil {
		return err
	}
	return s.cfg.Blobs.Remove(ctx, append(keys, "gangs/"+string(id)+".json")...)
}

// redactGangs removes the prompt and inputs from a video's gangs.
func (s *Service) redactGangs(ctx context.Context, id video.ID) error {
	var errs []error
	for _, gangID := range id.GangIDs() {
		errs = append(errs, s.cfg.Gangs.Redact(ctx, gangID))
	}
	return errors.Join(errs...)
}

// purgeGangs redacts the gangs of a deleted video and removes their logs. It does nothing if lifetime is nil, as it is
// for other videos.
func (s *Service) purgeGangs(ctx context.Context, id video.ID, lifetime *video.Lifetime) error {
	if lifetime == nil {
		return nil
	}
	errs := []error{s.redactGangs(ctx, id)}
	for _, gangID := range id.GangIDs() {
		errs = append(errs, ranklog.Remove(ctx, s.cfg.Blobs, gangID, lifetime.Accepted, lifetime.Ended))
	}
	return errors.Join(errs...)
}
