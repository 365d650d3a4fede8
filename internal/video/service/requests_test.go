package service

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video"
)

func TestAVideoIsAnsweredOnceItIsDurable(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.ask(ctx, sea("a calm sea"))
		hold := make(chan struct{})
		answered := make(chan video.ID, 1)
		b.set(func() { b.hold = hold })
		go func() {
			v, _, err := b.leader().Create(ctx, sea("a storm"))
			if err != nil {
				t.Error(err)
			}
			answered <- v.ID
		}()
		synctest.Wait()
		select {
		case <-answered:
			t.Fatal("it is answered while the commit waits")
		default:
		}
		if b.called("moderate a storm") > 0 {
			t.Error("it is moderated before it is written")
		}
		b.set(func() { b.hold = nil })
		close(hold)
		if id := <-answered; !b.written(video.Key(id)) {
			t.Errorf("there is no record of %s", id)
		}
	})
}

func TestWhileNobodyLeadsNothingIsDone(t *testing.T) {
	s := New(Config{Settings: Settings{Catalog: catalog}})
	ctx := t.Context()
	for name, err := range map[string]error{
		"create":     func() error { _, _, err := s.Create(ctx, sea("a sea")); return err }(),
		"cancel":     func() error { _, _, err := s.Cancel(ctx, "v"); return err }(),
		"delete":     s.Delete(ctx, "v"),
		"video":      func() error { _, err := s.Video(ctx, "v"); return err }(),
		"list":       func() error { _, err := s.List(ctx, video.Selection{}); return err }(),
		"usage":      func() error { _, err := s.Usage(ctx, "a"); return err }(),
		"link":       func() error { _, err := s.SignLink("v", "video", 1); return err }(),
		"secret":     func() error { _, err := s.SecretOf("a"); return err }(),
		"register":   s.Register(ctx, video.Endpoint{}),
		"unregister": s.Unregister(ctx, "e"),
		"resend":     s.Resend(ctx, "d"),
		"mail":       func() error { _, err := s.Mail(ctx, "a"); return err }(),
	} {
		if !errors.Is(err, gang.ErrNotLeading) || errors.Is(err, gang.ErrOutcomeUnknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestMoreRequestsThanMayWait(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		hold := make(chan struct{})
		b.set(func() { b.hold = hold })
		outcomes := make(chan error, maxRequests+10)
		for i := range cap(outcomes) {
			go func() {
				ask := sea(fmt.Sprint("a storm ", i))
				ask.Key = ""
				_, _, err := b.leader().Create(ctx, ask)
				outcomes <- err
			}()
		}
		time.Sleep(takenWithin) // virtual
		synctest.Wait()
		b.set(func() { b.hold = nil })
		close(hold)
		refused := 0
		for range cap(outcomes) {
			if err := <-outcomes; errors.Is(err, gang.ErrOverloaded) {
				refused++
			} else if err != nil {
				t.Errorf("one is answered with %v", err)
			}
		}
		if refused < cap(outcomes)-maxTogether || refused == cap(outcomes) {
			t.Errorf("%d of %d are refused", refused, cap(outcomes))
		}
		b.ask(ctx, sea("the sea after it"))
	})
}

// A refused request leaves no image behind, and a retry does not remove the image of the accepted video.
func TestImagesOfRequestsThatAreNotAccepted(t *testing.T) {
	inBubbleWith(t, func(b *bench) { b.desk.Limits = map[string]video.Limits{"": {Live: 1}} }, func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["run a calm sea"] = true })
		ask := sea("a calm sea")
		ask.Image = []byte("a picture")
		id := b.ask(ctx, ask).ID
		again, receipt, err := b.leader().Create(ctx, ask)
		if err != nil || again.ID != id || !receipt.Replayed {
			t.Errorf("asked again: %s, %+v, %v", again.ID, receipt, err)
		}
		other := ask
		other.Request.Prompt = "a storm"
		if _, _, err := b.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("another one under its key: %v", err)
		}
		other.Key = "another"
		var limit *video.LimitError
		if _, _, err := b.leader().Create(ctx, other); !errors.As(err, &limit) {
			t.Errorf("one too many: %v", err)
		}
		all, err := b.blobs.Keys(ctx, "inputs/")
		if v, _ := b.leader().Video(ctx, id); err != nil || len(all) != 1 || all[0] != v.Request.Image.Key {
			t.Errorf("stored are %q, %v; the video has %+v", all, err, v.Request.Image)
		}
	})
}

func TestAnArchivedVideoIsFoundUnderItsKey(t *testing.T) {
	inBubbleWith(t, func(b *bench) { b.desk.MaxEnded = 1 }, func(ctx context.Context, b *bench) {
		first := b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded)
		b.becomes(ctx, b.ask(ctx, sea("a storm")).ID, video.Succeeded)
		b.until("the first is archived", func() bool { return !b.written(video.Key(first.ID)) })
		if v, err := b.leader().Video(ctx, first.ID); err != nil || v.State != video.Succeeded {
			t.Errorf("it is %s, %v", v.State, err)
		}
		for tenant, want := range map[string]error{first.Tenant: nil, "": nil, "another": video.ErrNotFound} {
			page, err := b.leader().List(ctx, video.Selection{Tenant: tenant, After: first.ID, Oldest: true, Limit: 10})
			if !errors.Is(err, want) || want == nil && len(page.Videos) != 1 {
				t.Errorf("after it %q is listed %d videos, %v", tenant, len(page.Videos), err)
			}
		}
		if v, receipt, err := b.leader().Create(ctx, sea("a calm sea")); err != nil || !receipt.Replayed || v.ID != first.ID {
			t.Errorf("asked for again: %s, %+v, %v", v.ID, receipt, err)
		}
		other := sea("a calm sea")
		other.Request.Prompt = "another sea"
		if _, _, err := b.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("another one under its key: %v", err)
		}
		b.set(func() { b.hangs["find"] = true })
		began := time.Now()
		if _, _, err := b.leader().Create(ctx, sea("a new sea")); !errors.Is(err, gang.ErrNotNow) || time.Since(began) > findWithin {
			t.Errorf("while the archive hangs, after %s: %v", time.Since(began), err)
		}
		b.set(func() { b.hangs["find"] = false })
		if err := b.leader().Delete(ctx, first.ID); err != nil || b.kept(first.ID) {
			t.Errorf("deleted: %v, it is in the archive: %t", err, b.kept(first.ID))
		}
	})
}

func TestADeletedVideoLeavesNothing(t *testing.T) {
	for _, archived := range []bool{false, true} {
		inBubble(t, func(ctx context.Context, b *bench) {
			ask := sea("a calm sea")
			ask.Image = []byte("a picture")
			v := b.becomes(ctx, b.ask(ctx, ask).ID, video.Succeeded)
			b.set(func() {
				if archived { // and still in Consul, as after a crash between the two writes
					b.archive[v.ID] = v.Record
				}
				b.fails["find"] = 2
			})
			if err := b.leader().Delete(ctx, v.ID); err != nil {
				t.Fatal(err)
			}
			if _, err := b.leader().Video(ctx, v.ID); !errors.Is(err, video.ErrNotFound) {
				t.Errorf("while its files are removed it is found: %v", err)
			}
			b.until("all is removed", func() bool { return len(b.stored(v.ID)) == 0 && !b.kept(v.ID) })
			if err := b.leader().Delete(ctx, v.ID); !errors.Is(err, video.ErrNotFound) {
				t.Errorf("deleted again: %v", err)
			}
		})
	}
}

func TestALatePublicationOfADeletedVideoStaysOut(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["run a calm sea"] = true })
		id := b.ask(ctx, sea("a calm sea")).ID
		b.becomes(ctx, id, video.Running)
		if err := b.leader().Delete(ctx, id); err != nil {
			t.Fatal(err)
		}
		if _, err := b.leader().Video(ctx, id); err == nil || err.Error() != "look up video "+string(id)+": "+video.ErrNotFound.Error() {
			t.Errorf("asked for, it is not as if it never was: %v", err)
		}
		b.until("something keeps others out", func() bool {
			return b.blobs.ReadManifest(ctx, video.ManifestKey(id), new(video.Manifest)) == nil
		})
		late := video.Publish{ID: id, Files: video.Files{Video: gang.Artifact{Key: "late"}}}
		if err := b.leader().publish(ctx, gang.Fence{Epoch: 1, Index: 1}, late); !errors.Is(err, blob.ErrAlreadyPublished) {
			t.Errorf("published late: %v", err)
		}
		time.Sleep(25 * time.Hour) // virtual
		b.until("the key is free", func() bool {
			return errors.Is(b.blobs.ReadManifest(ctx, video.ManifestKey(id), new(video.Manifest)), blob.ErrNotFound) && !b.written(video.Key(id))
		})
	})
}

func TestAPublicationOfAnEarlierLeaderStands(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		s := b.leader()
		id := video.NewID("secret", "a", "a sea")
		files := video.Files{Video: gang.Artifact{Key: "one"}}
		first := gang.Fence{Epoch: 1, Index: 1}
		second := gang.Fence{Epoch: 1, Index: 2}
		for _, fence := range []gang.Fence{first, first, second} {
			if err := s.publish(ctx, fence, video.Publish{ID: id, Files: files}); err != nil {
				t.Errorf("published in term %v: %v", fence, err)
			}
		}
		var m video.Manifest
		if err := b.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Fence != first {
			t.Errorf("it is of term %v, %v", m.Fence, err)
		}
		if err := s.publish(ctx, second, video.Publish{ID: id, Files: video.Files{Video: gang.Artifact{Key: "two"}}}); !errors.Is(err, blob.ErrAlreadyPublished) {
			t.Errorf("another file: %v", err)
		}
	})
}
