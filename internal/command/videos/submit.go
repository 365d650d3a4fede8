package videos

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
)

// interruptGrace is how long the requests in flight may take after an interrupt. Their replies tell which videos exist.
const interruptGrace = time.Second

// submitAll requests the videos of the jobs, in rounds. It stops at the first error that is not particular to a prompt.
func (b *batch) submitAll(ctx context.Context, pending []*job) error {
	if len(pending) > 0 && b.optionsErr != nil {
		return b.optionsErr
	}
	var pace pacer
	for len(pending) > 0 && ctx.Err() == nil {
		unfinished := int(b.unfinished.Load())
		n, retryAt := pace.next(time.Now(), unfinished)
		if n == 0 {
			b.awaitRoom(ctx, retryAt)
			continue
		}
		round := pending[:min(n, len(pending))]
		replies, err := b.submitRound(ctx, round)
		if err != nil {
			return err
		}
		pace.observe(time.Now(), unfinished, replies)
		// The jobs that must be sent again stay at the front.
		again := slices.DeleteFunc(slices.Clone(round), func(j *job) bool { return replies[slices.Index(round, j)].retry == nil })
		pending = pending[len(round)-len(again):]
		copy(pending, again)
	}
	return ctx.Err()
}

// awaitRoom waits until a video has ended, or until retryAt unless that is zero.
func (b *batch) awaitRoom(ctx context.Context, retryAt time.Time) {
	var timeout <-chan time.Time
	if !retryAt.IsZero() {
		timeout = time.After(time.Until(retryAt))
	}
	select {
	case <-b.ended:
	case <-timeout:
	case <-ctx.Done():
	}
}

// submitRound sends the jobs' requests at once, and returns a reply for each.
func (b *batch) submitRound(ctx context.Context, round []*job) ([]reply, error) {
	requestCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })
	defer stop()

	replies := make([]reply, len(round))
	var requests errgroup.Group
	for i, j := range round {
		requests.Go(func() (err error) {
			replies[i], err = b.submit(requestCtx, j)
			return err
		})
	}
	err := requests.Wait()
	for i, r := range replies {
		if r.video != nil {
			b.enqueue(round[i])
		}
	}
	return replies, err
}

// maxTriesPerRun limits how many used keys a job passes over. One is usual, and more need a journal that lost entries.
const maxTriesPerRun = 100

// submit requests a job's video. If the key belongs to a video that has failed or was deleted, it goes on to the next
// try. A new video is never reported as failed at once, so this repeats only the failures of earlier runs.
func (b *batch) submit(ctx context.Context, j *job) (reply, error) {
	request := b.request
	request.Prompt = j.text
	for range maxTriesPerRun {
		video, limit, err := b.client.SubmitVideo(ctx, request, b.journal.key(j))
		switch {
		case video.Status == client.VideoFailed || client.ErrorCode(err) == client.CodeIdempotencyKeyReused:
			if err := b.journal.nextTry(j); err != nil {
				return reply{}, err
			}
		case err != nil:
			return b.handleRefusal(j, err)
		default:
			j.video = &video
			b.report.accepted(j, limit)
			return reply{video: &video, limit: limit}, b.journal.recordAccepted(j, video.ID)
		}
	}
	return reply{}, errors.New("the agent answers every request with a failed or deleted video")
}

// handleRefusal returns err, unless the request can be repeated later or only its prompt is at fault.
func (b *batch) handleRefusal(j *job, err error) (reply, error) {
	refusal, answered := errors.AsType[*client.Error](err)
	switch {
	case !answered:
		return reply{}, err
	case refusal.StatusCode == http.StatusTooManyRequests && refusal.RetryAfter > 0:
		b.report.limited(refusal)
		return reply{retry: refusal}, nil
	case refusal.Param != nil && *refusal.Param == "prompt" || refusal.Code == client.CodeTooLarge:
		b.report.failed(j, cmdline.Report(err))
		return reply{}, nil
	}
	return reply{}, err
}
