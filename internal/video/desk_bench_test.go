package video

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const many = 100_000

// loadedMachine returns a state machine with manyVideos videos, of which one tenth are active.
func crowd(b *testing.B) *Desk {
	d := NewDesk(Config{MaxLive: 1 << 30, MaxEnded: 1000, Limits: map[string]Limits{"": {Active: many / 100}}}, noon, Found{})
	r := request("a", "1", nil)
	for i := range many {
		r.Tenant = fmt.Sprint("tenant-", i%10)
		r.Request.Prompt = fmt.Sprintf("%0200d", i)
		r.ID = NewID(secret, r.Tenant, fmt.Sprint(i))
		r.Sum = r.Request.Sum(r.Tenant)
		plan, err := models.Plan(&r.Request)
		if err != nil {
			b.Fatal(err)
		}
		r.Plan = *plan
		r.Sum = strings.Clone(r.Sum)
		d.Step(noon, Create{Record: r})
	}
	d.Step(noon, Tick{})
	return d
}

func BenchmarkTick(b *testing.B) {
	d := crowd(b)
	now := noon
	d.Step(now, Tick{})
	for b.Loop() {
		now = now.Add(time.Second)
		d.Step(now, Tick{})
	}
}

func BenchmarkCreate(b *testing.B) {
	d := crowd(b)
	r := request("a", "1", nil)
	for i := 0; b.Loop(); i++ {
		r.ID = ID(fmt.Sprintf("%s%026d", idPrefix, i))
		d.Step(noon, Create{Record: r})
	}
}

// BenchmarkProgress measures a progress update, which is the most frequent input.
func BenchmarkProgress(b *testing.B) {
	d := crowd(b)
	now := noon
	var id ID
	for _, v := range d.videos {
		if v.rec.State == Moderating {
			id = v.rec.ID
			break
		}
	}
	d.Step(now, Reviewed{ID: id}, Started{ID: id})
	g := gang.Status{Record: gang.Record{State: gang.Running}, Progress: &gang.Progress{Steps: 1 << 30}}
	for b.Loop() {
		g.Progress.Step++
		d.Step(now, GangSeen{id, g})
	}
}

// BenchmarkMemory reports the memory used by waiting videos.
func BenchmarkMemory(b *testing.B) {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var d *Desk
	for b.Loop() {
		d = crowd(b)
	}
	runtime.GC()
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/(1<<20), "MiB/desk")
	runtime.KeepAlive(d)
}
