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

func (h *harness) BlobURL() string { return "" }

func (h *harness) Decoders() (nodes []validation.Node) {
	h.locked(func() { nodes = slices.Clone(h.nodes) })
	return nodes
}

// Decode fakes a node's decoder. It takes 10 s for a video whose prompt starts with "final".
func (h *harness) Decode(ctx context.Context, key string, encoded []byte) ([]byte, error) {
	var job validation.Job
	var prompt strings.Builder
	if err := cmp.Or(cbor.Unmarshal(encoded, &job), h.recordCall(ctx, "decode on "+key)); err != nil {
		return nil, err
	}
	if err := h.blobs.Fetch(ctx, job.File, &prompt); err != nil {
		return nil, err
	}
	if strings.HasPrefix(prompt.String(), "final") && retry.Sleep(ctx, 10*time.Second) != nil {
		return nil, ctx.Err()
	}
	if h.recordCall(ctx, "hash on "+key) != nil {
		job.File.SHA256 = "another"
	}
	if h.recordCall(ctx, "read on "+key) != nil {
		return cbor.Marshal(validation.Result{SHA256: job.File.SHA256, Unreadable: "out of memory"})
	}
	if h.recordCall(ctx, "see on "+key) != nil {
		return cbor.Marshal(validation.Result{SHA256: job.File.SHA256, Report: media.Report{Faults: []media.Defect{{Code: media.Black}}}})
	}
	return cbor.Marshal(validation.Result{SHA256: job.File.SHA256})
}

func withNodes(names ...string) func(*harness) {
	return func(h *harness) {
		for _, name := range names {
			h.nodes = append(h.nodes, validation.Node{Key: name, ID: name, Slots: 2})
		}
	}
}

func (h *harness) waitOf(ctx context.Context, id video.ID) video.Wait {
	return h.leader().Waits(ctx, []video.View{h.awaitState(ctx, id, video.Validating)})[0]
}

func (h *harness) createSixFinalRenders(ctx context.Context) (ids []video.ID) {
	for i := range 6 {
		ids = append(ids, h.create(ctx, submission(fmt.Sprint("final ", i))).ID)
		time.Sleep(300 * time.Millisecond)
	}
	h.awaitState(ctx, ids[5], video.Validating)
	return ids
}

func TestValidation_RetriesElsewhereAfterNodeFailure(t *testing.T) {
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
		runServiceWith(t, withNodes("other", "origin"), func(ctx context.Context, h *harness) {
			h.locked(func() { maps.Copy(h.fails, c.fails); h.hangs[c.hangs] = true })
			id := h.create(ctx, submission("waves")).ID
			time.Sleep(5 * time.Minute)
			v := h.awaitState(ctx, id, video.Succeeded)
			got := [3]int{h.callCount("decode on origin"), h.callCount("decode on other"), h.callCount("examine waves")}
			if got != c.want || h.callCount("submit waves") != 1 || v.Verdicts[1].SHA256 != v.Files.Video.SHA256 {
				t.Errorf("%s: decoded %v, want %v; verdicts %+v", name, got, c.want, v.Verdicts)
			}
		})
	}
}

func TestValidation_UrgentVideoOvertakesSlowOnes(t *testing.T) {
	for _, draft := range []video.Request{{Prompt: "draft", Tier: "interactive"}, {Prompt: "draft", DeadlineSeconds: 30}} {
		runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
			h.createSixFinalRenders(ctx)
			h.awaitState(ctx, h.create(ctx, video.Submission{Tenant: "a", Request: draft}).ID, video.Succeeded)
			if got := h.leader().Validation().Phases; !maps.Equal(got, map[string]int{"decoding": 2, "queued": 4}) {
				t.Errorf("after %+v, the phases of the final renders are %v; want 2 decoding and 4 queued", draft, got)
			}
		})
	}
}

func TestValidation_NodeIsUsedAgainOnceItSucceeds(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		h.locked(func() { h.fails["decode on origin"] = 1 })
		h.awaitState(ctx, h.create(ctx, submission("fails there")).ID, video.Succeeded)
		h.awaitState(ctx, h.create(ctx, submission("succeeds there")).ID, video.Succeeded)
		h.locked(func() { withNodes("other")(h) })
		h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Succeeded)
		if h.callCount("decode on other") != 0 {
			t.Error("the origin is still avoided")
		}
	})
}

func TestValidation_FailingNodeIsAvoidedForLonger(t *testing.T) {
	for failures, want := range map[int][2]int{1: {15, 30}, 1000: {3, 5}} {
		runServiceWith(t, withNodes("origin", "other"), func(ctx context.Context, h *harness) {
			h.locked(func() { h.fails["decode on origin"] = failures })
			for i := range 30 {
				h.awaitState(ctx, h.create(ctx, submission(fmt.Sprint("waves ", i))).ID, video.Succeeded)
				time.Sleep(5 * time.Second)
			}
			if got := h.callCount("decode on origin"); got < want[0] || got > want[1] {
				t.Errorf("with %d failures, the origin got %d of 30 videos, want %d to %d", failures, got, want[0], want[1])
			}
		})
	}
}

func TestValidation_QueueSpreadsToNewNodes(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		h.createSixFinalRenders(ctx)
		h.locked(func() { withNodes("second", "third")(h) })
		h.until("all videos are decoded concurrently", func() bool { return h.leader().Validation().Phases["decoding"] == 6 })
	})
}

func TestValidation_ForecastsItsQueue(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		h.awaitState(ctx, h.create(ctx, submission("final")).ID, video.Succeeded)
		ids := h.createSixFinalRenders(ctx)
		first, last := h.waitOf(ctx, ids[0]), h.waitOf(ctx, ids[5])
		if first.Cause != video.CauseValidation || last.Cause != video.CauseValidationQueue {
			t.Errorf("the waits are %+v and %+v, want the first validating and the last queued", first, last)
		}
		for id, w := range map[video.ID]video.Wait{ids[0]: first, ids[5]: last} {
			if off := w.Ready() - h.awaitState(ctx, id, video.Succeeded).Ended; max(off, -off) > 3000 {
				t.Errorf("the forecast %+v is off by %d ms, want at most 3000", w, off)
			}
		}
	})
}

func TestValidation_DecodesOnceDuringClassifierOutage(t *testing.T) {
	for outage, want := range map[time.Duration]video.State{30 * time.Minute: video.Succeeded, 61 * time.Minute: video.Failed} {
		runService(t, func(ctx context.Context, h *harness) {
			h.locked(func() { h.fails["moderate frames of a"] = math.MaxInt })
			id := h.create(ctx, submission("waves")).ID
			time.Sleep(time.Minute)
			if w := h.waitOf(ctx, id); w.Cause != video.CauseNotModerated || w.End != 0 {
				t.Errorf("the wait is %+v, want an unavailable classifier and no end time", w)
			}
			time.Sleep(outage)
			h.locked(func() { clear(h.fails) })
			h.awaitState(ctx, id, want)
			if h.callCount("examine waves") != 1 {
				t.Errorf("the video was decoded %d times, want once", h.callCount("examine waves"))
			}
		})
	}
}

func TestValidation_StopsWhenVideoIsCancelled(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["decode on origin"] = true })
		for _, id := range slices.Backward(h.createSixFinalRenders(ctx)) {
			if _, _, err := h.leader().Cancel(ctx, id); err != nil {
				t.Fatal(err)
			}
			h.until("the video's files are removed", func() bool { return len(h.storedKeys(id)) == 0 })
		}
		if got := h.leader().Validation().Phases; len(got) > 0 || h.callCount("decode on origin") != 2 {
			t.Errorf("validations %v remain after %d decodes, want none after 2", got, h.callCount("decode on origin"))
		}
	})
}

func TestValidation_KeepsWarnings(t *testing.T) {
	runServiceWith(t, func(h *harness) { h.warnings = []media.Defect{{Code: media.Unplayable, Text: "text"}} }, func(ctx context.Context, h *harness) {
		v := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Succeeded)
		if status := h.leader().Validation(); len(v.Warnings) != 1 || v.FramesClassified() || status.Unplayable["m"] != "mpeg4" {
			t.Errorf("the video is %+v, and the status %+v", v, status)
		}
	})
}

func TestValidation_ReportsTheGangsWarningWithoutItsText(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.outputWarning = "push the weights"
		h.warnings = []media.Defect{{Code: media.MostlyStill, Text: "text"}}
	}, func(ctx context.Context, h *harness) {
		w := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Succeeded).Warnings
		if len(w) != 2 || w[0].Code != "generation_warning" || strings.Contains(w[0].Message, "push") || w[1].Code != "mostly_still" {
			t.Errorf("the warnings are %+v, want generation_warning without the gang's text, and mostly_still", w)
		}
	})
}

func TestValidation_PassesTheGangsNoticesToTheClient(t *testing.T) {
	const message = "The model read only the first 128 tokens of the prompt."
	runServiceWith(t, func(h *harness) {
		h.notices = []gang.Notice{{Code: gang.NoticePromptTruncated, Message: message}}
	}, func(ctx context.Context, h *harness) {
		got := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Succeeded).Warnings
		if want := (video.Warning{Code: "prompt_truncated", Message: message}); len(got) != 1 || got[0] != want {
			t.Errorf("the warnings are %+v, want only %+v", got, want)
		}
	})
}

func TestValidation_TwoNodesFindAFileUnreadable(t *testing.T) {
	runServiceWith(t, withNodes("origin", "other", "third"), func(ctx context.Context, h *harness) {
		h.locked(func() {
			h.fails["read on origin"] = 1
			h.fails["read on other"] = 1
		})
		if v := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Failed); v.Failure.Code != video.CodeInvalidOutput || h.callCount("examine waves") > 0 {
			t.Errorf("failure = %+v after %d decodes on the agent, want invalid_output after none", v.Failure, h.callCount("examine waves"))
		}
	})
}

func TestValidation_OneNodeDecidesIfTheAgentHasNoDecoder(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		h.locked(func() {
			h.fails["read on origin"] = 1
			h.inspectErr = media.ErrNoDecoder
		})
		if v := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Failed); v.Failure.Code != video.CodeInvalidOutput {
			t.Errorf("failure = %+v, want invalid_output", v.Failure)
		}
	})
}

func TestValidation_InvalidOutputIsKeptUntilItExpires(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.Retention = 30 * time.Second
		h.faults = []media.Defect{{Code: media.Black}}
	}, func(ctx context.Context, h *harness) {
		v := h.awaitState(ctx, h.create(ctx, submission("waves")).ID, video.Failed)
		if v.Files == nil {
			t.Error("the video has no files")
			return
		}
		h.until("the output is removed", func() bool {
			file, err := h.leader().Open(ctx, v.Files.Video)
			if err == nil {
				file.Close()
			}
			return err != nil
		})
		if kept := time.Since(time.UnixMilli(v.Ended)); kept < h.machineConfig.Retention {
			t.Errorf("the output was kept for %s, want the whole retention", kept)
		}
	})
}

func TestValidation_MeetsDeadlinesDespiteHungNode(t *testing.T) {
	runServiceWith(t, withNodes("origin", "other"), func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["decode on origin"] = true })
		for range 3 {
			h.awaitState(ctx, h.create(ctx, video.Submission{Tenant: "a", Request: video.Request{Prompt: "draft", DeadlineSeconds: 30}}).ID, video.Succeeded)
		}
		if n := h.callCount("decode on origin"); n != 1 {
			t.Errorf("the hung node got %d videos, want 1", n)
		}
	})
}

func TestValidation_NewLeaderWaitsForNodes(t *testing.T) {
	runServiceWith(t, withNodes("origin"), func(ctx context.Context, h *harness) {
		id := h.awaitState(ctx, h.create(ctx, submission("final")).ID, video.Validating).ID
		h.locked(func() { h.nodes = nil; close(h.term.lost) })
		time.Sleep(3 * time.Second)
		h.locked(func() { withNodes("origin")(h) })
		h.awaitState(ctx, id, video.Succeeded)
		if h.callCount("examine final") > 0 {
			t.Error("the new leader decoded the video instead of waiting for a node")
		}
	})
}

func (h *harness) Outage() video.Outage {
	if since := h.classifierDownSince.Load(); since != nil {
		return video.Outage{For: time.Since(*since), Cause: "refused"}
	}
	return video.Outage{}
}

func TestValidation_OutageReachesQueuedVideosAndEstimates(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.awaitState(ctx, h.create(ctx, submission("before")).ID, video.Succeeded)
		settings := *h.leader().settings.Load()
		settings.Validation.Limit = 1
		h.leader().Reconfigure(settings)
		h.locked(func() { h.fails["moderate frames of a"] = math.MaxInt })
		h.locked(func() {
			h.specForecast.Ready = []int64{time.Now().UnixMilli()}
			h.specForecast.Parallel = 1
		})
		h.classifierDownSince.Store(new(time.Now()))
		ids := h.createSixFinalRenders(ctx)
		urgent := h.create(ctx, video.Submission{Tenant: "a", Request: video.Request{Prompt: "draft", DeadlineSeconds: 100}})
		if w := h.waitOf(ctx, urgent.ID); w.AtRisk {
			t.Errorf("the wait after a brief outage is %+v, want it not at risk", w)
		}
		time.Sleep(time.Minute)
		queued := h.waitOf(ctx, ids[5])
		late := h.waitOf(ctx, urgent.ID)
		estimate := h.leader().Preview(ctx, "a", &urgent.Plan)
		if queued.Cause != video.CauseNotModerated || !late.AtRisk || estimate.Cause != video.CauseNotModerated || estimate.Ready() != 0 {
			t.Errorf("queued: %+v; late: %+v; estimate: %+v", queued, late, estimate)
		}
		time.Sleep(settings.Machine.ModerationWait)
		for _, id := range ids {
			h.awaitState(ctx, id, video.Failed)
		}
		if v := h.awaitState(ctx, urgent.ID, video.Expired); !strings.Contains(v.Failure.Message, string(video.Validating)) {
			t.Errorf("failure = %+v, want it to name the validating stage", v.Failure)
		}
	})
}
