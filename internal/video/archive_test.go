package video

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestArchive_TakesOldestVideosFirst(t *testing.T) {
	w := newWorld(t)
	w.cfg.MaxEnded = 3
	w.restart()
	w.forced["the blob store"] = "succeeds"
	var all []ID
	for i := range 8 {
		all = append(all, w.mustCreate(request("a", fmt.Sprint(i), nil)))
		w.settle()
		w.now = w.now.Add(time.Second)
	}
	w.forced["the blob store"] = "is unavailable"
	for range 10 {
		w.tick(time.Minute)
		w.settle()
	}
	for _, id := range all {
		w.requireState(id, Succeeded)
	}
	delete(w.forced, "the blob store")
	w.tick(time.Minute)
	w.settle()
	for i, id := range all {
		if _, archived := w.archive[id]; archived != (i < 5) || w.machine.Has(id) == archived {
			t.Errorf("video %d: archived = %t, in Consul = %t; want only the 5 oldest archived, and the rest in Consul", i, archived, w.machine.Has(id))
		}
	}
	w.checkSettled()
}

func TestArchive_KeepsEachTenantsShareInConsul(t *testing.T) {
	w := newWorld(t)
	w.cfg.MaxEnded = 10
	w.restart()
	for i := range 3 {
		w.mustCreate(request("b", fmt.Sprint(i), nil))
	}
	w.settle()
	for i := range 100 {
		w.cancel(w.mustCreate(request("a", fmt.Sprint(i), nil)))
		w.tick(time.Second)
		w.settle()
	}
	for tenant, want := range map[string]int{"a": 7, "b": 3} {
		if page, err := w.machine.List(ListOptions{Tenant: tenant, Limit: 100}); err != nil || len(page.Videos) != want {
			t.Errorf("%s has %d videos in its list, want %d", tenant, len(page.Videos), want)
		}
	}
	w.checkSettled()
}

func TestArchive_LongOutageRefusesNewVideos(t *testing.T) {
	snapshot := Snapshot{}
	for i := range maxArchiveBacklog + 2 {
		r := request("a", "1", nil)
		r.ID = NewID(secret, "a", fmt.Sprint(i))
		r.Seq = uint64(i + 1)
		r.State = Failed
		r.Erased = true
		snapshot.Videos = append(snapshot.Videos, &r)
	}
	m := NewStateMachine(Config{MaxLive: 10, MaxEnded: 1}, noon, snapshot)
	archiving := 0
	for _, a := range m.Step(noon, Tick{}).Actions {
		if a, ok := a.(Archive); ok {
			archiving++
			m.Step(noon, Archived{a.Record.ID, errUnavailable})
		}
	}
	if archiving != maxArchiving || len(m.videos) != maxArchiveBacklog+2 {
		t.Errorf("%d videos are being archived, and %d are in Consul; want maxArchiving, and all of them in Consul", archiving, len(m.videos))
	}
	create := func() error {
		actions := m.Step(noon, Create{Record: request("b", "1", nil)}).Actions
		return actions[len(actions)-1].(Response).Err
	}
	if err := create(); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("create during the outage = %v, want ErrOverloaded", err)
	}
	m.Step(noon, Archived{ID: snapshot.Videos[0].ID})
	if err := create(); err != nil {
		t.Errorf("create after the archive recovered = %v, want nil", err)
	}
}

func TestRetention_RemovesFilesWhenTheyExpire(t *testing.T) {
	w := newWorld(t)
	id := w.mustCreate(request("a", "1", nil))
	w.settle()
	w.tick(w.cfg.Retention - time.Second)
	w.settle()
	if !w.published[id] {
		t.Error("the video's files were removed before the retention ended")
	}
	w.restart()
	w.tick(0)
	w.tick(time.Second)
	w.settle()
	if r := w.lastWritten[id]; w.published[id] || !r.Erased || r.Files != nil || r.State != Succeeded {
		t.Errorf("the video's files remain after the retention ended: %+v", r)
	}
}

func deletedVideos(n int) (snapshot Snapshot) {
	for i := range n {
		r := request("a", "1", nil)
		r.ID = NewID(secret, "a", fmt.Sprint(i))
		r.Seq = uint64(i + 1)
		r.State = Failed
		r.Ended = noon.UnixMilli()
		r.Deleted = true
		r.Erased = true
		snapshot.Videos = append(snapshot.Videos, &r)
	}
	return snapshot
}

func TestArchive_BacklogOfDeletedVideosIsBounded(t *testing.T) {
	m := NewStateMachine(Config{MaxLive: 10, MaxEnded: 1}, noon, deletedVideos(maxDeleted+maxArchiveBacklog+1))
	next := &Create{Record: request("a", "1", nil)}
	if err := m.checkLimits(next); !errors.Is(err, gang.ErrOverloaded) {
		t.Errorf("checkLimits with a full backlog = %v, want ErrOverloaded", err)
	}
	want := len(m.videos) - 3*maxArchiving
	for actions := slices.Clone(m.Step(noon, Tick{}).Actions); len(actions) > 0 && len(m.videos) > want; actions = actions[1:] {
		if a, ok := actions[0].(Archive); ok {
			actions = append(actions, m.Step(noon, Archived{a.Record.ID, nil}).Actions...)
		}
	}
	if err := m.checkLimits(next); err != nil || len(m.videos) != want {
		t.Errorf("%d videos remain after one tick: %v", len(m.videos), err)
	}
}

func TestArchive_TakesKeysOfExcessDeletedVideos(t *testing.T) {
	snapshot := deletedVideos(maxDeleted + 2)
	m := NewStateMachine(Config{MaxLive: 10, MaxEnded: 1}, noon, snapshot)
	for i, err := range []error{errUnavailable, nil} {
		now := noon.Add(time.Duration(i) * time.Minute)
		actions := m.Step(now, Tick{}).Actions
		if len(m.videos) != len(snapshot.Videos) {
			t.Fatal("a key was freed before the archive had it")
		}
		for _, a := range actions {
			if a, ok := a.(Archive); ok {
				m.Step(now, Archived{a.Record.ID, err})
			}
		}
	}
	if len(m.videos) != maxDeleted || m.Has(snapshot.Videos[1].ID) || !m.Has(snapshot.Videos[2].ID) {
		t.Errorf("Consul has %d deleted videos, want all but the two oldest", len(m.videos))
	}
}
