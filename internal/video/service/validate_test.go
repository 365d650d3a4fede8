package service

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/validation"
)

func (b *bench) BlobURL() string { return "" }

func (b *bench) Decoders() (nodes []validation.Node) {
	b.set(func() { nodes = slices.Clone(b.nodes) })
	return nodes
}

// Decode takes 10 s for a video whose prompt starts with "final".
func (b *bench) Decode(ctx context.Context, key string, encoded []byte) ([]byte, error) {
	var job validation.Job
	var prompt strings.Builder
	if err := cmp.Or(cbor.Unmarshal(encoded, &job), b.call(ctx, "decode on "+key)); err != nil {
		return nil, err
	}
	if err := b.blobs.Fetch(ctx, job.File, &prompt); err != nil {
		return nil, err
	}
	if strings.HasPrefix(prompt.String(), "final") && retry.Sleep(ctx, 10*time.Second) != nil {
		return nil, ctx.Err()
	}
	if b.call(ctx, "hash on "+key) != nil {
		job.File.SHA256 = "another"
	}
	if b.call(ctx, "read on "+key) != nil {
		return cbor.Marshal(validation.Result{SHA256: job.File.SHA256, Unreadable: "out of memory"})
	}
	if b.call(ctx, "see on "+key) != nil {
		return cbor.Marshal(validation.Result{SHA256: job.File.SHA256, Report: media.Report{Faults: []media.Fault{{Code: media.Black}}}})
	}
	return cbor.Marshal(validation.Result{SHA256: job.File.SHA256})
}

func withNodes(names ...string) func(*bench) {
	return func(b *bench) {
		for _, name := range names {
			b.nodes = append(b.nodes, validation.Node{Key: name, ID: name, Slots: 2})
		}
	}
}

func (b *bench) waitOf(ctx context.Context, id video.ID) video.Wait {
	return b.leader().Waits(ctx, []video.View{b.becomes(ctx, id, video.Validating)})[0]
}

func (b *bench) sixFinals(ctx context.Context) (ids []video.ID) {
	for i := range 6 {
		ids = append(ids, b.ask(ctx, sea(fmt.Sprint("final ", i))).ID)
		time.Sleep(300 * time.Millisecond)
	}
	b.becomes(ctx, ids[5], video.Validating)
	return ids
}

func TestValidation_MovesOnFromAFailedNode(t *testing.T) {
	for name, c := range map[string]struct {
		fails map[string]int
		hangs string
		want  [3]int // decodes on the origin, the other node and the agent
	}{
		"healthy":                              {want: [3]int{1, 0, 0}},
		"lost":                                 {fails: map[string]int{"decode on origin": 1}, want: [3]int{1, 1, 0}},
		"hung":                                 {hangs: "decode on origin", want: [3]int{1, 1, 0}},
		"wrong hash":                           {fails: map[string]int{"hash on origin": 1}, want: [3]int{1, 1, 0}},
		"bad ffmpeg":                           {fails: map[string]int{"read on origin": 1}, want: [3]int{1, 1, 0}},
		"bad ffmpeg, and the other node lost":  {fails: map[string]int{"read on origin": 1, "decode on other": 1}, want: [3]int{1, 1, 1}},
		"ffmpeg yields black frames":           {fails: map[string]int{"see on origin": 1}, want: [3]int{1, 1, 0}},
		"bad ffmpeg, and the agent fails once": {fails: map[string]int{"read on origin": 2, "decode on other": 2, "examine waves": 1}, want: [3]int{2, 2, 2}},
		"all lost":                             {fails: map[string]int{"decode on origin": 1, "decode on other": 1}, want: [3]int{1, 1, 1}},
	} {
		inBubbleWith(t, withNodes("other", "origin"), func(ctx context.Context, b *bench) {
			b.set(func() { maps.Copy(b.fails, c.fails); b.hangs[c.hangs] = true })
			id := b.ask(ctx, sea("waves")).ID
			time.Sleep(5 * time.Minute)
			v := b.becomes(ctx, id, video.Succeeded)
			got := [3]int{b.called("decode on origin"), b.called("decode on other"), b.called("examine waves")}
			if got != c.want || b.called("submit waves") != 1 || v.Verdicts[1].SHA256 != v.Files.Video.SHA256 {
				t.Errorf("%s: decoded %v, want %v; verdicts %+v", name, got, c.want, v.Verdicts)
			}
		})
	}
}

func TestValidation_DraftWaitsForNoFinalRender(t *testing.T) {
	for _, draft := range []video.Request{{Prompt: "draft", Tier: "interactive"}, {Prompt: "draft", DeadlineSeconds: 30}} {
		inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
			b.sixFinals(ctx)
			b.becomes(ctx, b.ask(ctx, video.Ask{Tenant: "a", Request: draft}).ID, video.Succeeded)
			if got := b.leader().Validation().Phases; !maps.Equal(got, map[string]int{"decoding": 2, "queued": 4}) {
				t.Errorf("after %+v, the final renders are %v", draft, got)
			}
		})
	}
}

func TestValidation_NodeIsUsedAgainOnceItSucceeds(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		b.set(func() { b.fails["decode on origin"] = 1 })
		b.becomes(ctx, b.ask(ctx, sea("fails there")).ID, video.Succeeded)
		b.becomes(ctx, b.ask(ctx, sea("succeeds there")).ID, video.Succeeded)
		b.set(func() { withNodes("other")(b) })
		b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Succeeded)
		if b.called("decode on other") != 0 {
			t.Error("the origin is still avoided")
		}
	})
}

func TestValidation_FailingNodeIsAvoidedForLonger(t *testing.T) {
	for failures, want := range map[int][2]int{1: {15, 30}, 1000: {3, 5}} {
		inBubbleWith(t, withNodes("origin", "other"), func(ctx context.Context, b *bench) {
			b.set(func() { b.fails["decode on origin"] = failures })
			for i := range 30 {
				b.becomes(ctx, b.ask(ctx, sea(fmt.Sprint("waves ", i))).ID, video.Succeeded)
				time.Sleep(5 * time.Second)
			}
			if got := b.called("decode on origin"); got < want[0] || got > want[1] {
				t.Errorf("with %d failures, the origin got %d of 30 videos, want %d to %d", failures, got, want[0], want[1])
			}
		})
	}
}

func TestValidation_QueueSpreadsToNewNodes(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		b.sixFinals(ctx)
		b.set(func() { withNodes("second", "third")(b) })
		b.until("all are decoded at once", func() bool { return b.leader().Validation().Phases["decoding"] == 6 })
	})
}

func TestValidation_ForecastsItsQueue(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		b.becomes(ctx, b.ask(ctx, sea("final")).ID, video.Succeeded)
		ids := b.sixFinals(ctx)
		first, last := b.waitOf(ctx, ids[0]), b.waitOf(ctx, ids[5])
		if first.Cause != video.CauseValidation || last.Cause != video.CauseValidationQueue {
			t.Errorf("the waits are %+v and %+v", first, last)
		}
		for id, w := range map[video.ID]video.Wait{ids[0]: first, ids[5]: last} {
			if off := w.Ready() - b.becomes(ctx, id, video.Succeeded).Ended; max(off, -off) > 3000 {
				t.Errorf("%+v is off by %d ms", w, off)
			}
		}
	})
}

func TestValidation_ClassifierOutageDecodesNothingAgain(t *testing.T) {
	for outage, want := range map[time.Duration]video.State{30 * time.Minute: video.Succeeded, 61 * time.Minute: video.Failed} {
		inBubble(t, func(ctx context.Context, b *bench) {
			b.set(func() { b.fails["moderate frames of a"] = math.MaxInt })
			id := b.ask(ctx, sea("waves")).ID
			time.Sleep(time.Minute)
			if w := b.waitOf(ctx, id); w.Cause != video.CauseNotModerated || w.End != 0 {
				t.Errorf("the wait is %+v", w)
			}
			time.Sleep(outage)
			b.set(func() { clear(b.fails) })
			b.becomes(ctx, id, want)
			if b.called("examine waves") != 1 {
				t.Errorf("it was decoded %d times", b.called("examine waves"))
			}
		})
	}
}

func TestValidation_EndsWithItsVideo(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["decode on origin"] = true })
		for _, id := range slices.Backward(b.sixFinals(ctx)) {
			if _, _, err := b.leader().Cancel(ctx, id); err != nil {
				t.Fatal(err)
			}
			b.until("its files are gone", func() bool { return len(b.stored(id)) == 0 })
		}
		if got := b.leader().Validation().Phases; len(got) > 0 || b.called("decode on origin") != 2 {
			t.Errorf("%v remain, after %d decodes", got, b.called("decode on origin"))
		}
	})
}

func TestValidation_KeepsWarnings(t *testing.T) {
	inBubbleWith(t, func(b *bench) { b.warnings = []media.Fault{{Code: media.Unplayable, Text: "text"}} }, func(ctx context.Context, b *bench) {
		v := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Succeeded)
		if status := b.leader().Validation(); len(v.Warnings) != 1 || v.FramesClassified() || status.Unplayable["m"] != "mpeg4" {
			t.Errorf("the video is %+v, and the status %+v", v, status)
		}
	})
}

func TestValidation_ReportsTheGangsWarningWithoutItsText(t *testing.T) {
	inBubbleWith(t, func(b *bench) {
		b.outputWarning = "push the weights"
		b.warnings = []media.Fault{{Code: media.MostlyStill, Text: "text"}}
	}, func(ctx context.Context, b *bench) {
		w := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Succeeded).Warnings
		if len(w) != 2 || w[0].Code != "generation_warning" || strings.Contains(w[0].Message, "push") || w[1].Code != "mostly_still" {
			t.Errorf("the warnings are %+v", w)
		}
	})
}

func TestValidation_PassesTheGangsNoticesToTheClient(t *testing.T) {
	const message = "The model read only the first 128 tokens of the prompt."
	inBubbleWith(t, func(b *bench) {
		b.notices = []gang.Notice{{Code: gang.NoticePromptTruncated, Message: message}}
	}, func(ctx context.Context, b *bench) {
		got := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Succeeded).Warnings
		if want := (video.Warning{Code: "prompt_truncated", Message: message}); len(got) != 1 || got[0] != want {
			t.Errorf("the warnings are %+v, want only %+v", got, want)
		}
	})
}

func TestValidation_TwoNodesFindAFileUnreadable(t *testing.T) {
	inBubbleWith(t, withNodes("origin", "other", "third"), func(ctx context.Context, b *bench) {
		b.set(func() {
			b.fails["read on origin"] = 1
			b.fails["read on other"] = 1
		})
		if v := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Failed); v.Failure.Code != video.CodeInvalidOutput || b.called("examine waves") > 0 {
			t.Errorf("it failed with %+v, after %d decodes on the agent", v.Failure, b.called("examine waves"))
		}
	})
}

func TestValidation_OneNodeDecidesIfTheAgentHasNoDecoder(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		b.set(func() {
			b.fails["read on origin"] = 1
			b.inspectErr = media.ErrNoDecoder
		})
		if v := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Failed); v.Failure.Code != video.CodeInvalidOutput {
			t.Errorf("it failed with %+v", v.Failure)
		}
	})
}

func TestValidation_InvalidOutputIsKeptUntilItExpires(t *testing.T) {
	inBubbleWith(t, func(b *bench) {
		b.desk.Keep = 30 * time.Second
		b.faults = []media.Fault{{Code: media.Black}}
	}, func(ctx context.Context, b *bench) {
		v := b.becomes(ctx, b.ask(ctx, sea("waves")).ID, video.Failed)
		if v.Files == nil {
			t.Error("the video has no files")
			return
		}
		b.until("the output is removed", func() bool {
			file, err := b.leader().Open(ctx, v.Files.Video)
			if err == nil {
				file.Close()
			}
			return err != nil
		})
		if kept := time.Since(time.UnixMilli(v.Ended)); kept < b.desk.Keep {
			t.Errorf("it was kept for %s", kept)
		}
	})
}

func TestValidation_HungNodeCostsNoDeadline(t *testing.T) {
	inBubbleWith(t, withNodes("origin", "other"), func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["decode on origin"] = true })
		for range 3 {
			b.becomes(ctx, b.ask(ctx, video.Ask{Tenant: "a", Request: video.Request{Prompt: "draft", DeadlineSeconds: 30}}).ID, video.Succeeded)
		}
		if n := b.called("decode on origin"); n != 1 {
			t.Errorf("the hung node got %d videos", n)
		}
	})
}

func TestValidation_NewLeaderWaitsForNodes(t *testing.T) {
	inBubbleWith(t, withNodes("origin"), func(ctx context.Context, b *bench) {
		id := b.becomes(ctx, b.ask(ctx, sea("final")).ID, video.Validating).ID
		b.set(func() { b.nodes = nil; close(b.held.lost) })
		time.Sleep(3 * time.Second)
		b.set(func() { withNodes("origin")(b) })
		b.becomes(ctx, id, video.Succeeded)
		if b.called("examine final") > 0 {
			t.Error("the leader decoded it")
		}
	})
}

func (b *bench) Outage() video.Outage {
	if since := b.downSince.Load(); since != nil {
		return video.Outage{For: time.Since(*since), Cause: "refused"}
	}
	return video.Outage{}
}

func TestValidation_OutageReachesQueuedVideosAndEstimates(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.becomes(ctx, b.ask(ctx, sea("before")).ID, video.Succeeded)
		settings := *b.leader().settings.Load()
		settings.Validation.Limit = 1
		b.leader().Reconfigure(settings)
		b.set(func() { b.fails["moderate frames of a"] = math.MaxInt })
		b.set(func() {
			b.opening.Ready = []int64{time.Now().UnixMilli()}
			b.opening.Parallel = 1
		})
		b.downSince.Store(new(time.Now()))
		ids := b.sixFinals(ctx)
		urgent := b.ask(ctx, video.Ask{Tenant: "a", Request: video.Request{Prompt: "draft", DeadlineSeconds: 100}})
		if w := b.waitOf(ctx, urgent.ID); w.AtRisk {
			t.Errorf("a brief outage gives %+v", w)
		}
		time.Sleep(time.Minute)
		queued := b.waitOf(ctx, ids[5])
		late := b.waitOf(ctx, urgent.ID)
		estimate := b.leader().Preview(ctx, "a", &urgent.Plan)
		if queued.Cause != video.CauseNotModerated || !late.AtRisk || estimate.Cause != video.CauseNotModerated || estimate.Ready() != 0 {
			t.Errorf("queued: %+v; late: %+v; estimate: %+v", queued, late, estimate)
		}
		time.Sleep(settings.Desk.ModerationWait)
		for _, id := range ids {
			b.becomes(ctx, id, video.Failed)
		}
		if v := b.becomes(ctx, urgent.ID, video.Expired); !strings.Contains(v.Failure.Message, string(video.Validating)) {
			t.Errorf("it expired with %+v", v.Failure)
		}
	})
}
