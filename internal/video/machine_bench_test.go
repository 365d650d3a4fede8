package video

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const manyVideos = 100_000

// loadedMachine returns a state machine with manyVideos videos, of which one tenth are active.
func loadedMachine(b *testing.B) *StateMachine {
	m := NewStateMachine(Config{MaxLive: 1 << 30, MaxEnded: 1000, Limits: map[string]Limits{"": {Active: manyVideos / 100}}}, noon, Snapshot{})
	r := request("a", "1", nil)
	for i := range manyVideos {
		r.Tenant = fmt.Sprint("tenant-", i%10)
		r.Request.Prompt = fmt.Sprintf("%0200d", i)
		r.ID = NewID(secret, r.Tenant, fmt.Sprint(i))
		r.Sum = r.Request.Sum(r.Tenant)
		plan, err := testCatalog.Plan(&r.Request)
		if err != nil {
			b.Fatal(err)
		}
		r.Plan = *plan
		r.Sum = strings.Clone(r.Sum)
		m.Step(noon, Create{Record: r})
	}
	m.Step(noon, Tick{})
	return m
}

func BenchmarkTick(b *testing.B) {
	m := loadedMachine(b)
	now := noon
	m.Step(now, Tick{})
	for b.Loop() {
		now = now.Add(time.Second)
		m.Step(now, Tick{})
	}
}

func BenchmarkCreate(b *testing.B) {
	m := loadedMachine(b)
	r := request("a", "1", nil)
	for i := 0; b.Loop(); i++ {
		r.ID = ID(fmt.Sprintf("%s%026d", idPrefix, i))
		m.Step(noon, Create{Record: r})
	}
}

// BenchmarkProgress measures a progress update, which is the most frequent input.
func BenchmarkProgress(b *testing.B) {
	m := loadedMachine(b)
	now := noon
	var id ID
	for _, v := range m.videos {
		if v.rec.State == Moderating {
			id = v.rec.ID
			break
		}
	}
	m.Step(now, Reviewed{ID: id}, Started{ID: id, Gang: id.GangID()})
	g := ganginfo.Status{Record: gang.Record{ID: id.GangID(), State: gang.Running}, Progress: &client.Progress{Steps: 1 << 30}}
	for b.Loop() {
		g.Progress.Step++
		m.Step(now, GangUpdated{id, g})
	}
}

// BenchmarkMemory reports the memory used by waiting videos.
func BenchmarkMemory(b *testing.B) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var m *StateMachine
	for b.Loop() {
		m = loadedMachine(b)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/(1<<20), "MiB/machine")
	runtime.KeepAlive(m)
}
