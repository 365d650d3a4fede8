package service

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/moderation"
	"github.com/gangd/gangd/internal/video/priority"
	"github.com/gangd/gangd/internal/video/validation"
)

// samplesPerSlot is the number of sampled frames that count as one video toward ValidationSettings.Limit.
const samplesPerSlot = 48

// startValidation validates the output of a gang. The task has no overall time limit, because it may wait behind more
// urgent videos. Each of its steps has a limit.
func (s *Service) startValidation(run *loopRun, a video.Inspect) {
	ctx, cancel := context.WithCancel(run.ctx)
	v := s.validations.add(a.ID, s.rank(&a.Plan, a.Expiry, a.Seq), &a.Plan, cancel)
	context.AfterFunc(ctx, func() { s.validations.remove(a.ID, v) }) // the term may end before the task starts
	run.pool.add(task{validationTask, a.ID, func(context.Context) {
		out := video.Inspected{ID: a.ID, Files: a.Output}
		out.Err = s.validate(ctx, a, v, &out)
		s.validations.remove(a.ID, v)
		run.send(out)
	}})
}

func (s *Service) rank(p *video.Plan, expiry int64, seq uint64) priority.Rank {
	return priority.Rank{Tier: s.settings.Load().Validation.Tiers[p.Tier], Deadline: expiry, Seq: seq}
}

// validate decodes and moderates a video, and stores the outcome in out. An error means that there is no outcome yet,
// and the state machine retries.
func (s *Service) validate(ctx context.Context, a video.Inspect, v *validationProgress, out *video.Inspected) error {
	size, err := video.ParseSize(a.Plan.Size)
	if err != nil {
		return err
	}
	settings := s.settings.Load().Validation
	weight := 1
	sampling := settings.Sampling
	if sampling.Images {
		weight += int(time.Duration(a.Plan.Seconds) * time.Second / cmp.Or(sampling.Interval, media.DefaultInterval) / samplesPerSlot)
	}
	release, err := s.admission.AcquireLarge(ctx, v.rank, settings.Limit, weight)
	if err != nil {
		return err
	}
	defer release()
	s.validations.enter(v, awaitingDecoder)

	job := validation.Job{File: a.Output.Video, Options: sampling}
	job.Options.Want = media.Want{Width: size.Width, Height: size.Height, Seconds: a.Plan.PlaySeconds(), Frames: a.Plan.Frames}
	result, err := s.decoders.Decode(ctx, job, v.rank, a.Node, func() time.Duration {
		s.validations.enter(v, decoding)
		return s.validations.decodeTime(v)
	})
	if why := whyInvalid(&result, err); why != "" {
		out.Failure = &video.Failure{Code: video.CodeInvalidOutput, Message: why}
		return nil
	} else if err != nil {
		return err
	}

	s.validations.enter(v, moderating)
	out.Verdict, err = s.moderate(ctx, a, v, sampling, result.Report.Samples)
	if err != nil {
		return err
	}
	out.Verdict.Stage = "output"
	out.Verdict.At = time.Now().UnixMilli()
	out.Verdict.SHA256 = result.SHA256
	s.validations.enter(v, storing)
	s.cfg.Metrics.validationTime.WithLabelValues(a.Plan.Tier).Observe(time.Since(v.started).Seconds())
	if out.Verdict.Flagged {
		return nil
	}
	out.Warnings = s.collectWarnings(a, &result.Report)
	return s.storePreviews(ctx, a.Gang, &result.Report, &out.Files)
}

// whyInvalid returns the reason why a decoded output is invalid. It returns "" if the output is valid, or could not be checked.
func whyInvalid(result *validation.Result, err error) string {
	switch {
	case errors.Is(err, blob.ErrNotFound), errors.Is(err, blob.ErrDamaged):
		return "the stored file does not match the model's output"
	case result.Unreadable != "":
		return "the model's output is not a playable video: " + result.Unreadable
	case err == nil && len(result.Report.Faults) > 0:
		return cmp.Or(result.Report.Faults[0].Text, "the model's output is invalid")
	}
	return ""
}

// moderate classifies a video's frames. During an outage of the classifier, it keeps the frames and retries, so that
// the video need not be decoded again.
func (s *Service) moderate(ctx context.Context, a video.Inspect, v *validationProgress, sampling media.Options, samples []media.Sample) (video.Verdict, error) {
	frames := &moderation.Frames{Rank: v.rank, Samples: samples}
	var failingSince time.Time
	for delays := retry.Jittered(time.Second, 10*time.Second); ; {
		settings := s.settings.Load()
		if settings.Validation.Sampling != sampling {
			return video.Verdict{}, errors.New("the moderation settings changed while it was decoded")
		}
		classifiedBefore := frames.Classified()
		verdict, err := settings.Review.Frames(ctx, a.Tenant, frames)
		if err == nil || ctx.Err() != nil {
			return verdict, err
		}
		if failingSince.IsZero() || frames.Classified() > classifiedBefore {
			failingSince = time.Now()
			s.validations.enter(v, awaitingClassifier)
			s.cfg.Log.Info("video delayed: moderation is unavailable", "video", a.ID, "error", err)
		}
		waited := max(time.Since(failingSince), min(settings.Review.Outage().For, time.Since(v.started))) // includes time spent queued during the outage
		if wait := settings.Machine.ModerationWait; wait > 0 && waited >= wait {
			return verdict, err
		}
		if retry.Sleep(ctx, delays.NextBackOff()) != nil {
			return verdict, err
		}
	}
}

// collectWarnings returns the warnings of a video that passed validation, and reports them in the log and metrics.
func (s *Service) collectWarnings(a video.Inspect, report *media.Report) []video.Warning {
	warnings := slices.Clone(a.Warnings)
	codec := ""
	for _, code := range []media.DefectCode{media.MostlyBlack, media.MostlyStill, media.Unplayable, media.SparseSamples} { // a fixed list, so that a node cannot add metric labels
		i := slices.IndexFunc(report.Warnings, func(w media.Defect) bool { return w.Code == code })
		if i < 0 {
			continue
		}
		warnings = append(warnings, video.Warning{Code: string(code), Message: fmt.Sprintf("%.200s", report.Warnings[i].Text)})
		if code == media.Unplayable {
			codec = fmt.Sprintf("%.40s", report.Codec)
		}
	}
	for _, w := range warnings {
		s.cfg.Metrics.warnings.WithLabelValues(a.Plan.Model, w.Code).Inc()
		if gang.NoticeCode(w.Code).IsValid() {
			continue // not logged, because only the client can act on a notice
		}
		s.cfg.Log.Warn("a video passed validation with a warning", "video", a.ID, "model", a.Plan.Model, "codec", report.Codec, "warning", w.Message)
	}
	s.validations.setUnplayable(a.Plan.Model, codec)
	return warnings
}

// storePreviews stores the thumbnail and the spritesheet. They replace the runner's own, which have not been moderated.
func (s *Service) storePreviews(ctx context.Context, id gang.ID, report *media.Report, files *video.Files) error {
	ctx, cancel := context.WithTimeout(ctx, blobTimeout)
	defer cancel()
	for field, content := range map[**gang.Artifact][]byte{&files.Thumbnail: report.Thumbnail, &files.Spritesheet: report.Spritesheet} {
		*field = nil
		if len(content) == 0 {
			continue
		}
		stored, err := s.cfg.Blobs.PutContent(ctx, gang.ResultPrefix(id), bytes.NewReader(content), ".jpg", "image/jpeg")
		if err != nil {
			return err
		}
		*field = &stored
	}
	return nil
}
