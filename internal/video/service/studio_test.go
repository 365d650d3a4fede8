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
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/validation"
)

func TestAVideoIsMade(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		ask := sea("a calm sea")
		ask.Image = []byte("a picture")
		id := b.ask(ctx, ask).ID
		v := b.becomes(ctx, id, video.Succeeded)
		b.sees("its user hears of it", func() bool { return len(b.heard) > 0 })
		b.mu.Lock()
		defer b.mu.Unlock()
		want := []string{"moderate a calm sea", "submit a calm sea", "examine a calm sea", "moderate frames of a", "send to https://a.example"}
		if got := slices.DeleteFunc(b.calls, func(c string) bool { return !slices.Contains(want, c) }); !slices.Equal(got, want) {
			t.Errorf("what happens: %q, want %q", got, want)
		}
		if b.heard[0] != video.EventCompleted+" "+string(id) {
			t.Errorf("its user hears of %q", b.heard)
		}
		var m video.Manifest
		if err := b.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Files == nil || m.Files.Video != v.Files.Video || m.Files.Thumbnail == nil || m.Files.Spritesheet == nil {
			t.Errorf("published is %+v, %v", m, err)
		}
		if got := b.stored(id); len(got) != 4 {
			t.Errorf("stored are %q", got)
		}
	})
}

// The next leader continues, whether or not the previous leader's last commit took effect.
func TestAVideoIsMadeOnceWhereverATermEnds(t *testing.T) {
	for at := 1; ; at++ {
		ended := true
		for _, after := range []bool{false, true} {
			inBubbleWith(t, func(b *bench) {
				b.endAt = at
				b.after = after
			}, func(ctx context.Context, b *bench) {
				id := b.ask(ctx, sea("a calm sea")).ID
				b.becomes(ctx, id, video.Succeeded)
				b.sees("its user hears of it", func() bool { return len(b.heard) > 0 })
				time.Sleep(10 * time.Second) // virtual time, for the remaining commits
				ended = ended && b.leads() > 1
				if n := b.called("submit a calm sea"); n != 1 {
					t.Errorf("when commit %d is the last of a term, written: %t, %d gangs are submitted", at, after, n)
				}
				var m video.Manifest
				if err := b.blobs.ReadManifest(ctx, video.ManifestKey(id), &m); err != nil || m.Files == nil {
					t.Errorf("published is %+v, %v", m, err)
				}
			})
		}
		if !ended {
			if at < 8 {
				t.Errorf("a video's life has %d commits only", at-1)
			}
			return
		}
	}
}

func TestACommitThatFailsHasTheDeskBeginAnew(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		first := b.ask(ctx, sea("a calm sea")).ID
		b.set(func() { b.refuse = video.Key(video.NewID("secret", "a", "a storm")) })
		if _, _, err := b.leader().Create(ctx, sea("a storm")); !errors.Is(err, gang.ErrOutcomeUnknown) {
			t.Errorf("who waits for that commit is told %v", err)
		}
		second := b.ask(ctx, sea("a storm")).ID
		b.becomes(ctx, first, video.Succeeded)
		b.becomes(ctx, second, video.Succeeded)
		if b.leads() != 1 || isClosed(b.held.lost) {
			t.Error("the scheduler's term has ended")
		}
		if !b.logged("restarting") {
			t.Error("nobody is told")
		}
	})
}

func TestTheEndOfATermIsNoFault(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.ask(ctx, sea("a calm sea"))
		b.set(func() { close(b.held.lost) })
		b.until("another agent leads", func() bool { return b.leads() == 2 })
		if b.logged("anew") {
			t.Error("the desk is said to begin anew")
		}
	})
}

// An agent that was paused for a while does not know yet that it has been deposed.
func TestWhoWasDeposedRemovesNothing(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		id := b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded).ID
		b.set(func() { b.fails["find"] = 1 })
		if err := b.leader().Delete(ctx, id); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		before := b.called("find")
		b.set(func() { b.held = nil })
		time.Sleep(time.Minute) // virtual time, long enough for a retry
		synctest.Wait()
		if b.called("find") != before || len(b.stored(id)) == 0 {
			t.Errorf("it goes on to remove %s", id)
		}
	})
}

func TestOldVideosLeaveTheArchiveWhileSomebodyLeads(t *testing.T) {
	inBubbleWith(t, func(b *bench) {
		b.desk.Keep = 24 * time.Hour
		b.old = 3
	}, func(ctx context.Context, b *bench) {
		time.Sleep(expireEvery) // virtual
		synctest.Wait()
		if n := b.called("expire"); n != 3 {
			t.Errorf("the archive is looked through %d times, until nothing is left after 3", n)
		}
		b.set(func() {
			b.old = 1 << 30
			b.hangs["expire"] = true
		})
		time.Sleep(expireEvery) // virtual
		synctest.Wait()
		b.set(func() { close(b.held.lost) })
		b.until("another agent leads", func() bool { return b.leads() == 2 })
	})
}

// A hung call delays only its own video. Other videos proceed, and new ones are accepted.
func TestWhatHangsHoldsUpItsOwnVideoAlone(t *testing.T) {
	for _, what := range []string{"moderate a storm", "moderate frames of b", "send to https://b.example", "examine a storm", "submit a storm"} {
		t.Run(what, func(t *testing.T) {
			inBubble(t, func(ctx context.Context, b *bench) {
				b.set(func() { b.hangs[what] = true })
				stuck := sea("a storm")
				stuck.Tenant = "b"
				stuck.Request.Webhook = "https://b.example"
				b.ask(ctx, stuck)
				b.until("it hangs", func() bool { return b.called(what) > 0 })
				began := time.Now()
				for i := range 20 {
					b.becomes(ctx, b.ask(ctx, sea(fmt.Sprint("calm sea ", i))).ID, video.Succeeded)
				}
				b.sees("all users hear", func() bool { return len(b.heard) == 20 })
				if took := time.Since(began); took > 20*3*time.Second { // virtual
					t.Errorf("20 videos of a second take %s", took)
				}
				if n := b.called(what); n > 2 {
					t.Errorf("it is asked %d times meanwhile", n)
				}
			})
		})
	}
}

// Frames that wait for moderation do not occupy a decoder slot.
func TestAsManyVideosAsAreDecodedMayWaitForModeration(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["moderate frames of b"] = true })
		for i := range 2 * validation.AgentSlots {
			stuck := sea(fmt.Sprint("a storm ", i))
			stuck.Tenant = "b"
			b.ask(ctx, stuck)
		}
		b.until("they hang", func() bool { return b.called("moderate frames of b") == 2*validation.AgentSlots })
		began := time.Now()
		b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded)
		if took := time.Since(began); took > 5*time.Second { // virtual
			t.Errorf("another one takes %s", took)
		}
	})
}

func TestACancelReachesTheGangWhileOthersCannotStart(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		b.set(func() { b.hangs["run an endless sea"] = true })
		id := b.ask(ctx, sea("an endless sea")).ID
		b.becomes(ctx, id, video.Running)
		for i := range 2 * workers[starts] {
			prompt := fmt.Sprint("a storm ", i)
			b.set(func() { b.hangs["submit "+prompt] = true })
			b.ask(ctx, sea(prompt))
		}
		began := time.Now()
		if _, _, err := b.leader().Cancel(ctx, id); err != nil {
			t.Fatal(err)
		}
		b.becomes(ctx, id, video.Cancelled)
		if took := time.Since(began); took > time.Second { // virtual
			t.Errorf("it takes %s", took)
		}
	})
}

func TestNewsOfGangsAreNotLostWhenALookFails(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		seen := b.ask(ctx, sea("a calm sea")).ID
		archived := b.ask(ctx, sea("a storm")).ID
		b.becomes(ctx, archived, video.Running)
		b.set(func() {
			b.fails["statuses"] = 3
			b.fails["look for "+string(archived.GangID())] = 3
			b.left[archived.GangID()] = true
		})
		b.becomes(ctx, seen, video.Succeeded)
		b.becomes(ctx, archived, video.Succeeded)
	})
}

func TestAnArchiveThatHangsHoldsUpNoNewsOfOtherGangs(t *testing.T) {
	inBubble(t, func(ctx context.Context, b *bench) {
		stuck := b.ask(ctx, sea("a storm")).ID
		b.becomes(ctx, stuck, video.Running)
		b.set(func() {
			b.hangs["look for "+string(stuck.GangID())] = true
			b.left[stuck.GangID()] = true
		})
		b.until("it hangs", func() bool { return b.called("look for "+string(stuck.GangID())) > 1 })
		began := time.Now()
		b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded)
		if took := time.Since(began); took > 5*time.Second { // virtual
			t.Errorf("another one takes %s", took)
		}
	})
}

// A gang can seem slightly older than its video, because the submitting agent's clock may be behind the accepting
// agent's. A much older gang belongs to a deleted video.
func TestAGangFromBeforeItsVideo(t *testing.T) {
	for ahead, refused := range map[time.Duration]bool{time.Minute: false, 25 * time.Hour: true} {
		inBubble(t, func(ctx context.Context, b *bench) {
			id := video.NewID("secret", "a", "a storm")
			b.set(func() {
				b.gangs[id.GangID()] = &gang.Status{Record: gang.Record{ID: id.GangID(), State: gang.Running, Accepted: time.Now().Add(-ahead).UnixMilli()}}
			})
			b.ask(ctx, sea("a storm"))
			if refused {
				b.becomes(ctx, id, video.Failed)
			} else {
				b.becomes(ctx, id, video.Running)
			}
		})
	}
}

func TestADamagedRecordIsLeftOutAndToldOf(t *testing.T) {
	damaged := video.Key(video.NewID("secret", "a", "a storm"))
	inBubbleWith(t, func(b *bench) { b.kv[damaged] = []byte(`{"v":1,`) }, func(ctx context.Context, b *bench) {
		b.becomes(ctx, b.ask(ctx, sea("a calm sea")).ID, video.Succeeded)
		if _, _, err := b.leader().Create(ctx, sea("a storm")); !errors.Is(err, video.ErrKeyTaken) {
			t.Errorf("who asks under its key is told %v", err)
		}
		if !b.written(damaged) || !b.logged(damaged) || b.logged("anew") {
			t.Errorf("the record is there: %t, it is told of: %t, the desk begins anew: %t", b.written(damaged), b.logged(damaged), b.logged("anew"))
		}
	})
}

func TestRecordsOfALaterGangdAreLeftToIt(t *testing.T) {
	key := video.Key(video.NewID("secret", "a", "a storm"))
	inBubbleWith(t, func(b *bench) { b.kv[key] = []byte(`{"v":1000}`) }, func(ctx context.Context, b *bench) {
		b.until("that is told", func() bool { return b.logged("schema version 1000") })
		if _, _, err := b.leader().Create(ctx, sea("a calm sea")); !errors.Is(err, gang.ErrNotLeading) {
			t.Errorf("who asks is told %v", err)
		}
		b.set(func() {
			if b.commits > 0 {
				t.Error("something was written")
			}
		})
	})
}

func TestWhatDoesNotEndIsLeftBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newPool(ctx)
		release := make(chan struct{})
		p.add(task{blobs, "v", func(context.Context) { <-release }})
		synctest.Wait()
		cancel()
		if p.wait(lastWord) {
			t.Error("it has ended")
		}
		close(release)
		if !p.wait(lastWord) {
			t.Error("it has not ended")
		}
	})
}

func TestTasksOfOneVideoRunOneAfterAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(t.Context())
		turns := make(chan struct{})
		order := []string(nil)
		add := func(k kind, id video.ID, name string) {
			p.add(task{k, id, func(context.Context) {
				order = append(order, name+" begins")
				<-turns
				order = append(order, name+" ends")
			}})
			synctest.Wait()
		}
		add(starts, "v", "start")
		add(stops, "v", "stop")
		add(stops, "w", "another's stop")
		for range 3 {
			turns <- struct{}{}
			synctest.Wait()
		}
		if begins, ends := slices.Index(order, "stop begins"), slices.Index(order, "start ends"); begins < ends || slices.Index(order, "another's stop begins") != 1 {
			t.Errorf("the order is %q", order)
		}
	})
}

func TestEachKindOfTaskHasItsOwnWorkers(t *testing.T) {
	want := workers
	want[validations] = 1000 // the pool does not limit validations
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		p := newPool(ctx)
		var begun [kinds]int
		add := func(k kind, n int) {
			for range n {
				p.add(task{kind: k, do: func(ctx context.Context) {
					p.mu.Lock()
					begun[k]++
					p.mu.Unlock()
					<-ctx.Done()
				}})
			}
			synctest.Wait()
		}
		for k := range kinds {
			add(k, min(workers[k], 990)+10)
		}
		if begun != want {
			t.Errorf("at work are %v, want %v", begun, want)
		}
		cancel()
		p.wait(lastWord)
		if begun != want {
			t.Errorf("after the end others begin: %v", begun)
		}
	})
}
