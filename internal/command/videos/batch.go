package videos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
)

const (
	// maxStreams is how many videos are followed at once, the oldest first. It does not limit how many render: a video
	// that has ended before its turn costs one short request.
	maxStreams = 16
	// maxDownloads is how many videos are downloaded at once.
	maxDownloads = 8
)

// batch renders the jobs of one command.
type batch struct {
	client  *client.Client
	output  output
	journal *journal
	report  *reporter
	// request is the part that all jobs share.
	request client.VideoRequest
	jobs    []*job
	// estimate is the agent's estimate for one video. If it has refused the options, optionsErr is set instead.
	estimate   client.Estimate
	optionsErr error

	// accepted and completed pass jobs to the next stage. Each has room for all jobs, so no stage delays an earlier one.
	accepted, completed chan *job
	// unfinished counts the accepted videos whose end has not been seen. ended is signaled when it falls.
	unfinished atomic.Int64
	ended      chan struct{}
}

// checkOptions has the agent validate the options, with a prompt that cannot be at fault.
func (b *batch) checkOptions(ctx context.Context) {
	request := b.request
	request.Prompt = "a"
	b.estimate, b.optionsErr = b.client.EstimateVideo(ctx, request)
}

// run returns once each job is saved or has failed, or with the error that keeps the others from getting there. If no
// more videos can be submitted, it still collects those that were.
func (b *batch) run(ctx context.Context) error {
	b.accepted = make(chan *job, len(b.jobs))
	b.completed = make(chan *job, len(b.jobs))
	b.ended = make(chan struct{}, 1)
	pending, err := b.resume(ctx)
	if err != nil {
		return err
	}
	var submitErr error
	stages, ctx := errgroup.WithContext(ctx)
	stages.Go(func() error {
		defer close(b.accepted)
		submitErr = b.submitAll(ctx, pending)
		if submitErr != nil && ctx.Err() == nil {
			b.report.stopped(submitErr)
		}
		return nil
	})
	stages.Go(func() error {
		defer close(b.completed)
		return forEach(ctx, b.accepted, maxStreams, b.follow)
	})
	stages.Go(func() error { return forEach(ctx, b.completed, maxDownloads, b.download) })
	var refresher sync.WaitGroup
	refresher.Go(func() { b.report.refresh(ctx) })
	err = stages.Wait() // which also ends ctx
	refresher.Wait()
	return cmp.Or(err, submitErr)
}

// forEach calls do for the items of a channel, with up to limit calls at once. It returns the first error as soon as
// the calls in progress have ended.
func forEach[T any](ctx context.Context, items <-chan T, limit int, do func(context.Context, T) error) error {
	workers, ctx := errgroup.WithContext(ctx)
	for range limit {
		workers.Go(func() error {
			for ctx.Err() == nil {
				select {
				case item, open := <-items:
					if !open {
						return nil
					}
					if err := do(ctx, item); err != nil {
						return err
					}
				case <-ctx.Done():
				}
			}
			return ctx.Err()
		})
	}
	return workers.Wait()
}

// channelOf returns a closed channel that holds the items.
func channelOf[T any](items []T) <-chan T {
	channel := make(chan T, len(items))
	for _, item := range items {
		channel <- item
	}
	close(channel)
	return channel
}

// resume finds the files and videos of earlier runs, and returns the jobs that need a request.
func (b *batch) resume(ctx context.Context) (pending []*job, err error) {
	if err := forEach(ctx, channelOf(b.jobs), maxRound, b.findEarlier); err != nil {
		return nil, err
	}
	for _, j := range b.jobs {
		switch j.state {
		case notSubmitted:
			pending = append(pending, j)
		case submitted:
			b.enqueue(j)
		}
	}
	if b.optionsErr == nil {
		b.report.begin(b.estimate)
	}
	return pending, nil
}

// findEarlier looks for a job's file, and then for its video. If the video has failed, or is not found, the job is
// submitted again, and the reply shows whether it needs another try.
func (b *batch) findEarlier(ctx context.Context, j *job) error {
	earlier := b.journal.earlier[j.digest]
	j.try = earlier.Try
	if earlier.Video != nil && b.output.holds(earlier.File, earlier.SHA256) {
		j.video = earlier.Video
		b.report.kept(j, filepath.Join(b.output.dir, earlier.File))
		return nil
	}
	if earlier.ID == "" {
		return nil
	}
	video, err := b.client.Video(ctx, earlier.ID)
	switch {
	case client.ErrorCode(err) == client.CodeNotFound:
		return nil
	case err != nil:
		return err
	case video.Status != client.VideoFailed:
		j.video = &video
		b.report.resumed(j)
	}
	return nil
}

// enqueue passes a job with an accepted video to the stage that follows it.
func (b *batch) enqueue(j *job) {
	b.unfinished.Add(1)
	b.accepted <- j
}

// follow waits for the end of a job's video.
func (b *batch) follow(ctx context.Context, j *job) error {
	var err error
	video := *j.video
	if !video.Status.Terminal() {
		video, err = b.client.WatchVideo(ctx, video.ID, func(update client.Video) { b.report.progress(j, update) })
	}
	if err != nil && client.ErrorCode(err) != client.CodeNotFound {
		return err
	}
	b.unfinished.Add(-1)
	select {
	case b.ended <- struct{}{}:
	default: // an earlier signal is still pending
	}
	if err != nil {
		b.report.failed(j, cmdline.ErrorReport{Code: client.CodeNotFound, Message: "the video was deleted"})
		return nil
	}
	j.video = &video
	if video.Status == client.VideoCompleted {
		b.completed <- j
		return nil
	}
	b.report.failed(j, failureOf(video))
	return nil
}

// failureOf returns why a video has failed. Only an operator gets the cause.
func failureOf(video client.Video) cmdline.ErrorReport {
	if video.Error == nil {
		return cmdline.ErrorReport{Code: cmdline.CodeOther, Message: string(video.Stage)}
	}
	return cmdline.ErrorReport{Code: video.Error.Code, Message: cmp.Or(video.Error.Cause, video.Error.Message)}
}

// download saves a completed video. An error that is not particular to the video, such as a full disk, ends the batch.
func (b *batch) download(ctx context.Context, j *job) error {
	file, err := b.output.save(j, func(w io.Writer) error {
		return b.client.DownloadVideo(ctx, j.video.ID, client.VariantVideo, w)
	})
	switch code := client.ErrorCode(err); {
	case code == client.CodeExpired:
		b.report.failed(j, cmdline.Report(fmt.Errorf("%w; the next run renders and pays for a new video", err)))
		return b.journal.nextTry(j)
	case code == client.CodeNotFound || errors.Is(err, client.ErrChecksum):
		b.report.failed(j, cmdline.Report(err))
		return nil
	case err != nil:
		return err
	}
	b.report.saved(j, filepath.Join(b.output.dir, file.name), file)
	return b.journal.recordSaved(j, file)
}
