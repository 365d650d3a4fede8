package agent

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/media/mediatest"
	"github.com/gangd/gangd/internal/video/validation"
)

var (
	loadClip   = flag.String("load.clip", "720p", "the video that TestVideoFailover renders: 720p or 1080p60")
	loadDecode = flag.Duration("load.decode", time.Second, "how long its nodes take to decode a video")
)

// TestVideoFailover orders 15 videos a second, and kills the leader halfway. The full run is
// `go test ./internal/agent -run TestVideoFailover -v -timeout 1h -load.for=10m -load.clip=1080p60 -load.decode=16s`.
func TestVideoFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("needs a real Consul")
	}
	i := slices.IndexFunc(mediatest.Clips, func(c mediatest.Clip) bool { return c.Name == *loadClip })
	if i < 0 {
		t.Fatalf("unknown clip %q", *loadClip)
	}
	b := newLoadBench(t)
	clip := mediatest.Clips[i]
	path := clip.Write(t)
	secondLink := freeAddress(t)
	b.simulateInProcess(*loadNodes, b.offerClip(clip, path, 8, b.replayDecode(clip, path)), secondLink)
	b.start()
	b.await("all nodes are ready", func() bool { return b.readyNodes() == *loadNodes-1 }, b.describeUnreadyNodes)
	leader := b.agent
	leaderAddress := b.address
	b.startFollower(secondLink)

	c := b.newCustomer()
	started := time.Now()
	var load sync.WaitGroup
	defer load.Wait()
	load.Go(func() { callAtRate(15, c.order) })
	time.Sleep(*loadFor / 2)
	var validating float64
	b.await("a video is validating", func() bool {
		validating = metricAt(leaderAddress, "gangd_videos_validating{")
		return validating > 0 || time.Since(started) > *loadFor && len(c.pending()) == 0
	})
	b.must(leader.Process.Kill())
	t.Logf("killed the leader after %s, with %v videos validating", time.Since(started).Round(time.Second), validating)
	load.Wait()
	c.awaitEvents()
	c.reportBacklog(started)
	t.Logf("the second leader's decodes: %v on the origin, %v on other nodes, %v of its own; %s; nodes were up to %s late%s", b.metric(`place="origin"`),
		b.metric(`place="other_node"`), b.metric(`place="agent"`), b.describeMemory(), b.simulatorLag(), b.warnings())
	c.checkVideos()
}

// replayDecode decodes a clip once, and answers every job with that report.
func (b *loadBench) replayDecode(clip mediatest.Clip, path string) link.DecodeFunc {
	file, err := os.Open(path)
	b.must(err)
	defer file.Close()
	report, err := media.Inspect(b.t.Context(), file, media.Options{Want: clip.Want(), Images: true})
	b.must(err)
	encoded, err := cbor.Marshal(report)
	b.must(err)
	b.t.Logf("each result has %d frames in %d KiB", len(report.Samples), len(encoded)>>10)
	return func(ctx context.Context, request []byte, result io.Writer) error {
		var job validation.Job
		if err := errors.Join(cbor.Unmarshal(request, &job), retry.Sleep(ctx, *loadDecode)); err != nil {
			return err
		}
		return cbor.NewEncoder(result).Encode(validation.Result{SHA256: job.File.SHA256, Report: report})
	}
}

// reportBacklog logs how many videos were between their first request and their event, at up to 40 times.
func (c *customer) reportBacklog(started time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	step := max(time.Second, *loadFor/40)
	backlog := make([]int, *loadFor/step)
	var took latencies
	for id, ordered := range c.ordered {
		took = append(took, c.ended[id].Sub(ordered))
		for i := range backlog {
			if at := started.Add(step * time.Duration(i+1)); ordered.Before(at) && c.ended[id].After(at) {
				backlog[i]++
			}
		}
	}
	c.b.t.Logf("%d videos, from request to webhook: %s\nunfinished every %s: %v", len(took), took, step, backlog)
}
