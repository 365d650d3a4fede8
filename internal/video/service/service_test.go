package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/validation"
)

func TestService_RendersAndPublishesAVideo(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		sub := submission("a calm sea")
		sub.Image = []byte("a picture")
		id := h.create(ctx, sub).ID
		v := h.awaitState(ctx, id, video.Succeeded)
		h.untilLocked("the webhook is delivered", func() bool { return len(h.delivered) > 0 })
		h.mu.Lock()
		defer h.mu.Unlock()
		want := []string{"moderate a calm sea", "submit a calm sea", "examine a calm sea", "moderate frames of a", "send to https://a.example"}
		if got := slices.DeleteFunc(h.calls, func(c string) bool { return !slices.Contains(want, c) }); !slices.Equal(got, want) {
			t.Errorf("calls: %q, want %q", got, want)
		}
		if h.delivered[0] != video.EventCompleted+" "+string(id) {
			t.Errorf("delivered %q, want the video's completion first", h.delivered)
		}
		var m video.Manifest
		if err := h.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Files == nil || m.Files.Video != v.Files.Video || m.Files.Thumbnail == nil || m.Files.Spritesheet == nil {
			t.Errorf("the manifest is %+v, %v", m, err)
		}
		if got := h.storedKeys(id); len(got) != 4 {
			t.Errorf("the store has %q, want the image, video, thumbnail and spritesheet", got)
		}
	})
}

// The next leader continues, whether or not the previous leader's last commit took effect.
func TestService_RendersOnceDespiteFailoverAtAnyCommit(t *testing.T) {
	for at := 1; ; at++ {
		failedOver := true
		for _, afterWrite := range []bool{false, true} {
			runServiceWith(t, func(h *harness) {
				h.loseAtCommit = at
				h.loseAfterWrite = afterWrite
			}, func(ctx context.Context, h *harness) {
				id := h.create(ctx, submission("a calm sea")).ID
				h.awaitState(ctx, id, video.Succeeded)
				h.untilLocked("the webhook is delivered", func() bool { return len(h.delivered) > 0 })
				time.Sleep(10 * time.Second) // virtual time, for the remaining commits
				failedOver = failedOver && h.termCount() > 1
				if n := h.callCount("submit a calm sea"); n != 1 {
					t.Errorf("failover at commit %d (written = %t): %d gangs were submitted, want 1", at, afterWrite, n)
				}
				var m video.Manifest
				if err := h.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Files == nil {
					t.Errorf("the manifest is %+v, %v", m, err)
				}
			})
		}
		if !failedOver {
			if at < 8 {
				t.Errorf("a video's lifecycle has only %d commits", at-1)
			}
			return
		}
	}
}

func TestService_RestartsAfterFailedCommit(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		first := h.create(ctx, submission("a calm sea")).ID
		h.locked(func() { h.failKey = video.Key(video.NewID("secret", "a", "a storm")) })
		if _, _, err := h.leader().Create(ctx, submission("a storm")); !errors.Is(err, gang.ErrOutcomeUnknown) {
			t.Errorf("the request whose commit failed got %v, want ErrOutcomeUnknown", err)
		}
		second := h.create(ctx, submission("a storm")).ID
		h.awaitState(ctx, first, video.Succeeded)
		h.awaitState(ctx, second, video.Succeeded)
		if h.termCount() != 1 || isClosed(h.term.lost) {
			t.Error("the scheduler's term has ended")
		}
		if !h.logged("restarting") {
			t.Error("the restart was not logged")
		}
	})
}

func TestService_LossOfLeadershipIsNotAnError(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.create(ctx, submission("a calm sea"))
		h.locked(func() { close(h.term.lost) })
		h.until("another agent leads", func() bool { return h.termCount() == 2 })
		if h.logged("restarting the video service") {
			t.Error("a restart was logged")
		}
	})
}

// An agent that was paused for a while does not know yet that it has been deposed.
func TestService_DeposedLeaderRemovesNothing(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		id := h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded).ID
		h.locked(func() { h.fails["find"] = 1 })
		if err := h.leader().Delete(ctx, id); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := h.callCount("find")
		h.locked(func() { h.term = nil })
		time.Sleep(time.Minute) // virtual time, long enough for a retry
		synctest.Wait()
		if h.callCount("find") != before || len(h.storedKeys(id)) == 0 {
			t.Errorf("the deposed leader continued to remove %s", id)
		}
	})
}

func TestArchive_LeaderExpiresOldVideos(t *testing.T) {
	runServiceWith(t, func(h *harness) {
		h.machineConfig.Retention = 24 * time.Hour
		h.expireBatches = 3
	}, func(ctx context.Context, h *harness) {
		time.Sleep(expireInterval) // virtual time
		synctest.Wait()
		if n := h.callCount("expire"); n != 3 {
			t.Errorf("Expire was called %d times, want 3", n)
		}
		h.locked(func() {
			h.expireBatches = 1 << 30
			h.hangs["expire"] = true
		})
		time.Sleep(expireInterval) // virtual time
		synctest.Wait()
		h.locked(func() { close(h.term.lost) })
		h.until("another agent leads", func() bool { return h.termCount() == 2 })
	})
}

// A hung call delays only its own video. Other videos proceed, and new ones are accepted.
func TestService_HungCallDelaysOnlyItsVideo(t *testing.T) {
	for _, what := range []string{"moderate a storm", "moderate frames of b", "send to https://b.example", "examine a storm", "submit a storm"} {
		t.Run(what, func(t *testing.T) {
			runService(t, func(ctx context.Context, h *harness) {
				h.locked(func() { h.hangs[what] = true })
				stuck := submission("a storm")
				stuck.Tenant = "b"
				stuck.Request.Webhook = "https://b.example"
				h.create(ctx, stuck)
				h.until("the call hangs", func() bool { return h.callCount(what) > 0 })
				start := time.Now()
				for i := range 20 {
					h.awaitState(ctx, h.create(ctx, submission(fmt.Sprint("calm sea ", i))).ID, video.Succeeded)
				}
				h.untilLocked("all webhooks are delivered", func() bool { return len(h.delivered) == 20 })
				if took := time.Since(start); took > 20*3*time.Second { // virtual time
					t.Errorf("20 one-second videos took %s, want at most a minute", took)
				}
				if n := h.callCount(what); n > 2 {
					t.Errorf("the hung call was made %d times", n)
				}
			})
		})
	}
}

// Frames that wait for moderation do not occupy a decoder slot.
func TestService_HungModerationDoesNotBlockDecoders(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["moderate frames of b"] = true })
		for i := range 2 * validation.AgentSlots {
			stuck := submission(fmt.Sprint("a storm ", i))
			stuck.Tenant = "b"
			h.create(ctx, stuck)
		}
		h.until("the moderation calls hang", func() bool { return h.callCount("moderate frames of b") == 2*validation.AgentSlots })
		start := time.Now()
		h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded)
		if took := time.Since(start); took > 5*time.Second { // virtual time
			t.Errorf("an unrelated video took %s, want at most 5s", took)
		}
	})
}

func TestCancel_IsNotBlockedByHungSubmissions(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		h.locked(func() { h.hangs["run an endless sea"] = true })
		id := h.create(ctx, submission("an endless sea")).ID
		h.awaitState(ctx, id, video.Running)
		for i := range 2 * workerLimits[submitTask] {
			prompt := fmt.Sprint("a storm ", i)
			h.locked(func() { h.hangs["submit "+prompt] = true })
			h.create(ctx, submission(prompt))
		}
		start := time.Now()
		if _, _, err := h.leader().Cancel(ctx, id); err != nil {
			t.Fatal(err)
		}
		h.awaitState(ctx, id, video.Cancelled)
		if took := time.Since(start); took > time.Second { // virtual time
			t.Errorf("the cancellation took %s, want at most 1s", took)
		}
	})
}

func TestWatchGangs_RetriesFailedQueries(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		seen := h.create(ctx, submission("a calm sea")).ID
		archived := h.create(ctx, submission("a storm")).ID
		h.awaitState(ctx, archived, video.Running)
		h.locked(func() {
			h.fails["statuses"] = 3
			h.fails["look for "+string(archived.GangID())] = 3
			h.archivedGangs[archived.GangID()] = true
		})
		h.awaitState(ctx, seen, video.Succeeded)
		h.awaitState(ctx, archived, video.Succeeded)
	})
}

func TestWatchGangs_HungArchiveDoesNotDelayOtherGangs(t *testing.T) {
	runService(t, func(ctx context.Context, h *harness) {
		stuck := h.create(ctx, submission("a storm")).ID
		h.awaitState(ctx, stuck, video.Running)
		h.locked(func() {
			h.hangs["look for "+string(stuck.GangID())] = true
			h.archivedGangs[stuck.GangID()] = true
		})
		h.until("the call hangs", func() bool { return h.callCount("look for "+string(stuck.GangID())) > 1 })
		start := time.Now()
		h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded)
		if took := time.Since(start); took > 5*time.Second { // virtual time
			t.Errorf("an unrelated video took %s, want at most 5s", took)
		}
	})
}

// A gang can seem slightly older than its video, because the submitting agent's clock may be behind the accepting
// agent's. A much older gang belongs to a deleted video.
func TestSubmitGang_RefusesGangOfDeletedVideo(t *testing.T) {
	for gangAge, refused := range map[time.Duration]bool{time.Minute: false, 25 * time.Hour: true} {
		runService(t, func(ctx context.Context, h *harness) {
			id := video.NewID("secret", "a", "a storm")
			h.locked(func() {
				h.gangs[id.GangID()] = &ganginfo.Status{Record: gang.Record{ID: id.GangID(), State: gang.Running, Accepted: time.Now().Add(-gangAge).UnixMilli()}}
			})
			h.create(ctx, submission("a storm"))
			if refused {
				h.awaitState(ctx, id, video.Failed)
			} else {
				h.awaitState(ctx, id, video.Running)
			}
		})
	}
}

func TestLoad_SkipsAndLogsCorruptRecord(t *testing.T) {
	corrupt := video.Key(video.NewID("secret", "a", "a storm"))
	runServiceWith(t, func(h *harness) { h.kv[corrupt] = []byte(`{"v":1,`) }, func(ctx context.Context, h *harness) {
		h.awaitState(ctx, h.create(ctx, submission("a calm sea")).ID, video.Succeeded)
		if _, _, err := h.leader().Create(ctx, submission("a storm")); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("Create with the corrupt record's key = %v, want ErrKeyTaken", err)
		}
		if !h.hasRecord(corrupt) || !h.logged(corrupt) || h.logged("restarting the video service") {
			t.Errorf("record kept: %t, logged: %t, service restarted: %t; want true, true, false", h.hasRecord(corrupt), h.logged(corrupt), h.logged("restarting the video service"))
		}
	})
}

func TestLoad_RefusesNewerSchema(t *testing.T) {
	key := video.Key(video.NewID("secret", "a", "a storm"))
	runServiceWith(t, func(h *harness) { h.kv[key] = []byte(`{"v":1000}`) }, func(ctx context.Context, h *harness) {
		h.until("the schema error is logged", func() bool { return h.logged("schema version 1000") })
		if _, _, err := h.leader().Create(ctx, submission("a calm sea")); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("Create = %v, want ErrNotLeading", err)
		}
		h.locked(func() {
			if h.commits > 0 {
				t.Error("the service committed despite the newer schema")
			}
		})
	})
}

func TestPool_WaitAbandonsStuckTask(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newPool(ctx)
		release := make(chan struct{})
		p.add(task{blobTask, "v", func(context.Context) { <-release }})
		synctest.Wait()
		cancel()
		if p.wait(shutdownTimeout) {
			t.Error("wait = true while a task is stuck")
		}
		close(release)
		if !p.wait(shutdownTimeout) {
			t.Error("wait = false after the task returned")
		}
	})
}

func TestPool_SerializesTasksOfOneVideo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t.Context())
		turns := make(chan struct{})
		order := []string(nil)
		add := func(k taskKind, id video.ID, name string) {
			p.add(task{k, id, func(context.Context) {
				order = append(order, name+" begins")
				<-turns
				order = append(order, name+" ends")
			}})
			synctest.Wait()
		}
		add(submitTask, "v", "start")
		add(cancelTask, "v", "stop")
		add(cancelTask, "w", "another's stop")
		for range 3 {
			turns <- struct{}{}
			synctest.Wait()
		}
		if begins, ends := slices.Index(order, "stop begins"), slices.Index(order, "start ends"); begins < ends || slices.Index(order, "another's stop begins") != 1 {
			t.Errorf("the order is %q, want one video's tasks to run in turn, and the other video's not to wait", order)
		}
	})
}

func TestPool_LimitsEachKindSeparately(t *testing.T) {
	want := workerLimits
	want[validationTask] = 1000 // the pool does not limit validations
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newPool(ctx)
		var started [numTaskKinds]int
		add := func(k taskKind, n int) {
			for range n {
				p.add(task{kind: k, do: func(ctx context.Context) {
					p.mu.Lock()
					started[k]++
					p.mu.Unlock()
					<-ctx.Done()
				}})
			}
			synctest.Wait()
		}
		for k := range numTaskKinds {
			add(k, min(workerLimits[k], 990)+10)
		}
		if started != want {
			t.Errorf("running tasks: %v, want %v", started, want)
		}
		cancel()
		p.wait(shutdownTimeout)
		if started != want {
			t.Errorf("tasks started after cancellation: %v", started)
		}
	})
}
