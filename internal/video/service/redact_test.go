package service

import (
	"context"
	"testing"

	"github.com/gangd/gangd/internal/video"
)

func TestDelete_RedactsGangDespiteFailures(t *testing.T) {
	for _, state := range []video.State{video.Running, video.Succeeded} {
		runService(t, func(ctx context.Context, h *harness) {
			id := h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, state).ID
			h.locked(func() { h.fails["redact"] = 3 })
			if err := h.leader().Delete(ctx, id); err != nil {
				h.t.Fatal(err)
			}
			h.untilLocked("the gang is redacted", func() bool { return h.gangs[id.GangID()].Spec.Params == nil })
		})
	}
}

func TestDelete_KeepsArchivedVideoUntilGangIsRedacted(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.MaxEnded = 1
		h.fails["redact"] = 1
	}, func(ctx context.Context, h *harness) {
		id := h.awaitState(ctx, h.create(ctx, submission("first")).ID, video.Succeeded).ID
		h.create(ctx, submission("second"))
		h.until("the first video is archived", func() bool { return !h.hasRecord(video.Key(id)) })
		if first, second := h.leader().Delete(ctx, id), h.leader().Delete(ctx, id); first == nil || second != nil {
			h.t.Errorf("got %v and %v, want a failure and a success", first, second)
		}
		h.untilLocked("the gang is redacted", func() bool { return h.gangs[id.GangID()].Spec.Params == nil })
	})
}
