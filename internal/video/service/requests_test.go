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

func TestCreate_RespondsOnlyAfterCommit(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.create(ctx, submission("a calm sea"))
		hold := make(chan struct{})
		answered := make(chan video.ID, 1)
		h.locked(func() { h.commitGate = hold })
		go func() {
			v, _, err := h.leader().Create(ctx, submission("a storm"))
			if err != nil {
				t.Error(err)
			}
			answered <- v.ID
		}()
		synctest.Wait()
		select {
		case <-answered:
			t.Fatal("Create returned before its commit")
		default:
		}
		if h.callCount("moderate a storm") > 0 {
			t.Error("the video was moderated before its record was committed")
		}
		h.locked(func() { h.commitGate = nil })
		close(hold)
		if id := <-answered; !h.hasRecord(video.Key(id)) {
			t.Errorf("there is no record of %s", id)
		}
	})
}

func TestService_RefusesRequestsWhenNotLeading(t *testing.T) {
	s := New(Config{Settings: Settings{Catalog: testCatalog}})
	ctx := t.Context()
	for name, err := range map[string]error{
		"create":     func() error { _, _, err := s.Create(ctx, submission("a sea")); return err }(),
		"cancel":     func() error { _, _, err := s.Cancel(ctx, "v"); return err }(),
		"delete":     s.Delete(ctx, "v"),
		"video":      func() error { _, err := s.Video(ctx, "v"); return err }(),
		"list":       func() error { _, err := s.List(ctx, video.ListOptions{}); return err }(),
		"usage":      func() error { _, err := s.Usage(ctx, "a"); return err }(),
		"link":       func() error { _, err := s.SignLink("v", "video", 1); return err }(),
		"secret":     func() error { _, err := s.SecretOf("a"); return err }(),
		"register":   s.Register(ctx, video.Endpoint{}),
		"unregister": s.Unregister(ctx, "e"),
		"resend":     s.Resend(ctx, "d"),
		"webhooks":   func() error { _, err := s.Webhooks(ctx, "a"); return err }(),
	} {
		if !errors.Is(err, gang.ErrNotLeading) || errors.Is(err, gang.ErrOutcomeUnknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCreate_RefusesRequestsWhenOverloaded(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		hold := make(chan struct{})
		h.locked(func() { h.commitGate = hold })
		outcomes := make(chan error, maxRequests+10)
		for i := range cap(outcomes) {
			go func() {
				sub := submission(fmt.Sprint("a storm ", i))
				sub.Key = ""
				_, _, err := h.leader().Create(ctx, sub)
				outcomes <- err
			}()
		}
		time.Sleep(enqueueTimeout) // virtual time
		synctest.Wait()
		h.locked(func() { h.commitGate = nil })
		close(hold)
		refused := 0
		for range cap(outcomes) {
			if err := <-outcomes; errors.Is(err, gang.ErrOverloaded) {
				refused++
			} else if err != nil {
				t.Errorf("a request failed with %v", err)
			}
		}
		if refused < cap(outcomes)-maxStepInputs || refused == cap(outcomes) {
			t.Errorf("%d of %d requests were refused, want all except those of one step", refused, cap(outcomes))
		}
		h.create(ctx, submission("the sea after it"))
	})
}

// A refused request leaves no image behind, and a retry does not remove the image of the accepted video.
func TestCreate_RemovesImagesOfRefusedRequests(t *testing.T) {
	runServiceWith(t, func(h *harness) { h.machineConfig.Limits = map[string]video.Limits{"": {Live: 1}} }, func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["run a calm sea"] = true })
		sub := submission("a calm sea")
		sub.Image = []byte("a picture")
		id := h.create(ctx, sub).ID
		again, receipt, err := h.leader().Create(ctx, sub)
		if err != nil || again.ID != id || !receipt.Replayed {
			t.Errorf("retry = %s, %+v, %v; want a replay of the original video", again.ID, receipt, err)
		}
		other := sub
		other.Request.Prompt = "a storm"
		if _, _, err := h.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("a different request with the same key: %v, want ErrKeyTaken", err)
		}
		other.Key = "another"
		var limit *video.LimitError
		if _, _, err := h.leader().Create(ctx, other); !errors.As(err, &limit) {
			t.Errorf("Create beyond the tenant's limit = %v, want a LimitError", err)
		}
		all, err := h.blobs.Keys(ctx, "inputs/")
		if v, _ := h.leader().Video(ctx, id); err != nil || len(all) != 1 || all[0] != v.Request.Image.Key {
			t.Errorf("the store has %q, %v; the video has %+v", all, err, v.Request.Image)
		}
	})
}

func TestArchive_FindsVideoByIdempotencyKey(t *testing.T) {
	runServiceWith(t, func(h *harness) { h.machineConfig.MaxEnded = 1 }, func(ctx context.Context, h *harness) {
		first := h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded)
		h.awaitState(ctx, h.create(ctx, submission("a storm")).ID, video.Succeeded)
		h.until("the first video is archived", func() bool { return !h.hasRecord(video.Key(first.ID)) })
		if v, err := h.leader().Video(ctx, first.ID); err != nil || v.State != video.Succeeded {
			t.Errorf("the archived video is %s, %v; want succeeded", v.State, err)
		}
		for tenant, want := range map[string]error{first.Tenant: nil, "": nil, "another": video.ErrNotFound} {
			page, err := h.leader().List(ctx, video.ListOptions{Tenant: tenant, After: first.ID, Oldest: true, Limit: 10})
			if !errors.Is(err, want) || want == nil && len(page.Videos) != 1 {
				t.Errorf("the page after the archived video for tenant %q has %d videos, %v", tenant, len(page.Videos), err)
			}
		}
		if v, receipt, err := h.leader().Create(ctx, submission("a calm sea")); err != nil || !receipt.Replayed || v.ID != first.ID {
			t.Errorf("retry = %s, %+v, %v; want a replay of the original video", v.ID, receipt, err)
		}
		other := submission("a calm sea")
		other.Request.Prompt = "another sea"
		if _, _, err := h.leader().Create(ctx, other); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("a different request with the same key: %v, want ErrKeyTaken", err)
		}
		h.locked(func() { h.hangs["find"] = true })
		start := time.Now()
		if _, _, err := h.leader().Create(ctx, submission("a new sea")); !errors.Is(err, gang.ErrNotNow) || time.Since(start) > storeTimeout {
			t.Errorf("Create with a hung archive took %s and returned %v, want ErrNotNow within storeTimeout", time.Since(start), err)
		}
		h.locked(func() { h.hangs["find"] = false })
		if err := h.leader().Delete(ctx, first.ID); err != nil || h.isArchived(first.ID) {
			t.Errorf("Delete = %v, still archived = %t; want nil and false", err, h.isArchived(first.ID))
		}
	})
}

func TestDelete_RemovesFilesAndArchivedCopy(t *testing.T) {
	for _, archived := range []bool{false, true} {
		runService(t, func(ctx context.Context, h *harness) {
			sub := submission("a calm sea")
			sub.Image = []byte("a picture")
			v := h.awaitState(ctx, h.create(ctx, sub).ID, video.Succeeded)
			h.locked(func() {
				if archived { // also still in Consul, as after a crash between the two writes
					h.archive[v.ID] = v.Record
				}
				h.fails["find"] = 2
			})
			if err := h.leader().Delete(ctx, v.ID); err != nil {
				t.Fatal(err)
			}
			if _, err := h.leader().Video(ctx, v.ID); !errors.Is(err, video.ErrNotFound) {
				t.Errorf("Video during the removal of its files = %v, want ErrNotFound", err)
			}
			h.until("the files and the archived copy are removed", func() bool { return len(h.storedKeys(v.ID)) == 0 && !h.isArchived(v.ID) })
			if err := h.leader().Delete(ctx, v.ID); !errors.Is(err, video.ErrNotFound) {
				t.Errorf("second Delete = %v, want ErrNotFound", err)
			}
		})
	}
}

func TestDelete_BlocksLatePublication(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["run a calm sea"] = true })
		id := h.create(ctx, submission("a calm sea")).ID
		h.awaitState(ctx, id, video.Running)
		if err := h.leader().Delete(ctx, id); err != nil {
			t.Fatal(err)
		}
		if _, err := h.leader().Video(ctx, id); err == nil || err.Error() != "look up video "+string(id)+": "+video.ErrNotFound.Error() {
			t.Errorf("the error for a deleted video differs from that for an unknown one: %v", err)
		}
		h.until("a manifest blocks late publications", func() bool {
			return h.blobs.ReadManifest(ctx, video.ManifestKey(id), new(video.Manifest)) == nil
		})
		late := video.Publish{ID: id, Files: video.Files{Video: gang.Artifact{Key: "late"}}}
		if err := h.leader().publish(ctx, gang.Fence{Epoch: 1, Index: 1}, late); !errors.Is(err, blob.ErrAlreadyPublished) {
			t.Errorf("a late publication = %v, want ErrAlreadyPublished", err)
		}
		time.Sleep(25 * time.Hour) // virtual time
		h.until("the key is free", func() bool {
			return errors.Is(h.blobs.ReadManifest(ctx, video.ManifestKey(id), new(video.Manifest)), blob.ErrNotFound) && !h.hasRecord(video.Key(id))
		})
	})
}

func TestPublish_KeepsManifestOfEarlierLeader(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		s := h.leader()
		id := video.NewID("secret", "a", "a sea")
		files := video.Files{Video: gang.Artifact{Key: "one"}}
		first := gang.Fence{Epoch: 1, Index: 1}
		second := gang.Fence{Epoch: 1, Index: 2}
		for _, fence := range []gang.Fence{first, first, second} {
			if err := s.publish(ctx, fence, video.Publish{ID: id, Files: files}); err != nil {
				t.Errorf("publish in term %v = %v, want nil", fence, err)
			}
		}
		var m video.Manifest
		if err := h.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Fence != first {
			t.Errorf("the manifest has the fence %v, %v; want the first leader's", m.Fence, err)
		}
		if err := s.publish(ctx, second, video.Publish{ID: id, Files: video.Files{Video: gang.Artifact{Key: "two"}}}); !errors.Is(err, blob.ErrAlreadyPublished) {
			t.Errorf("publishing a different file = %v, want ErrAlreadyPublished", err)
		}
	})
}
