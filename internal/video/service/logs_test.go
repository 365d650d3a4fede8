package service

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/ranklog"
	"github.com/gangd/gangd/internal/video"
)

func TestDelete_RemovesLogs(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		v := h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded)
		upload := func(id gang.ID) string {
			key := ranklog.Prefix(id, v.Accepted, 1) + "segment"
			if err := h.blobs.Replace(ctx, key, []byte("a calm sea"), "text/plain"); err != nil {
				h.t.Fatal(err)
			}
			return key
		}
		other := upload("other-00000000")
		onlyOther := func() bool {
			keys, err := h.blobs.Keys(ctx, "logs/")
			return err == nil && slices.Equal(keys, []string{other})
		}
		upload(v.ID.GangID())
		if err := h.leader().Delete(ctx, v.ID); err != nil {
			h.t.Fatal(err)
		}
		h.until("the log is removed", onlyOther)
		upload(v.ID.GangID())
		time.Sleep(25 * time.Hour) // virtual time
		h.until("a late upload is removed", onlyOther)
	})
}
