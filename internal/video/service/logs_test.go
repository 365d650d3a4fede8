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

func TestDeletingAVideoRemovesItsLogs(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		v := b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded)
		upload := func(id gang.ID) string {
			key := ranklog.Prefix(id, v.Accepted, 1) + "segment"
			if err := b.blobs.Replace(ctx, key, []byte("a calm sea"), "text/plain"); err != nil {
				b.t.Fatal(err)
			}
			return key
		}
		other := upload("other-00000000")
		onlyOther := func() bool {
			keys, err := b.blobs.Keys(ctx, "logs/")
			return err == nil && slices.Equal(keys, []string{other})
		}
		upload(v.ID.GangID())
		if err := b.leader().Delete(ctx, v.ID); err != nil {
			b.t.Fatal(err)
		}
		b.until("the log is removed", onlyOther)
		upload(v.ID.GangID())
		time.Sleep(25 * time.Hour) // virtual
		b.until("a late upload is removed", onlyOther)
	})
}
