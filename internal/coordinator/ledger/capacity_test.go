package ledger

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// storedLedger is a ledger together with what it has stored of the capacity.
type storedLedger struct {
	*Ledger
	writes *writeset.Set
	stored map[string][]byte
	puts   int
}

func newStoredLedger() *storedLedger {
	writes := new(writeset.Set)
	return &storedLedger{Ledger: New(writes, time.Hour), writes: writes, stored: make(map[string][]byte)}
}

// sample reports the same count every second from one time until another.
func (s *storedLedger) sample(from, until time.Time, count GPUCount) {
	for now := from; now.Before(until); now = now.Add(time.Second) {
		s.SampleCapacity(now, count, func() []Use { return nil })
		for _, record := range s.writes.Take() {
			change := record.Changes()[0]
			s.stored[change.Key] = change.Value
			s.puts++
		}
	}
}

func (s *storedLedger) failOver(t *testing.T, now time.Time, heldGPUs int) {
	var months []*Capacity
	for key, value := range s.stored {
		m, err := DecodeCapacity(key, value)
		if err != nil {
			t.Fatal(err)
		}
		months = append(months, m)
	}
	s.Ledger = New(s.writes, time.Hour)
	s.RestoreCapacity(months, now, heldGPUs)
}

// requireUnused compares the idle and unavailable GPU-minutes of each day.
func (s *storedLedger) requireUnused(t *testing.T, now time.Time, running []Use, want string) {
	t.Helper()
	report, err := s.Snapshot(now, running).Report(ganginfo.UsageQuery{Period: "day"})
	var got []string
	for _, r := range report.Unused {
		got = append(got, fmt.Sprintf("%s %g %g", r.Period, float64(r.IdleMillis)/60_000, float64(r.UnavailableMillis)/60_000))
	}
	if strings.Join(got, ", ") != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func minute(n int) time.Time { return newYear.Add(time.Duration(n) * time.Minute) }

func TestCapacity_FollowsTheNodes(t *testing.T) {
	s := newStoredLedger()
	s.sample(minute(-20), minute(-10), GPUCount{})
	s.sample(minute(-10), minute(10), GPUCount{GPUs: 8})
	s.sample(minute(10), minute(20), GPUCount{GPUs: 16, Unavailable: 1})
	s.sample(minute(20), minute(32), GPUCount{GPUs: 4})
	running := []Use{{UsageKey: acme, GPUs: 2, From: minute(-5), Until: minute(32)}}
	s.requireUnused(t, minute(32), running, fmt.Sprintf("2026-12-31 %d 0, 2027-01-01 %d 10", 80-10, 80+150+48-64))
	if s.puts > 12 {
		t.Errorf("the capacity was written %d times in 42 minutes", s.puts)
	}
}

func TestCapacity_ContinuesAfterAFailover(t *testing.T) {
	s := newStoredLedger()
	s.sample(minute(0), minute(7), GPUCount{GPUs: 8, Unavailable: 1})
	s.failOver(t, minute(8), 0)
	s.sample(minute(8), minute(20), GPUCount{GPUs: 8, Unavailable: 1})
	s.requireUnused(t, minute(20), nil, "2027-01-01 140 20")
}

func TestCapacity_IsUnavailableWithoutALeader(t *testing.T) {
	s := newStoredLedger()
	s.sample(minute(-60), minute(-30), GPUCount{GPUs: 8})
	s.failOver(t, minute(100).Add(-time.Second), 2)
	s.sample(minute(100), minute(110), GPUCount{GPUs: 8})
	running := []Use{{UsageKey: acme, GPUs: 2, From: minute(-60), Until: minute(110)}}
	s.requireUnused(t, minute(110), running, "2026-12-31 180 180, 2027-01-01 60 600")
}

func TestCapacity_IgnoresWhatWasHeldBeforeItsFirstSample(t *testing.T) {
	s := newStoredLedger()
	s.Charge(Use{UsageKey: acme, GPUs: 8, From: minute(-600), Until: minute(600)})
	s.sample(minute(600), minute(610), GPUCount{GPUs: 8})
	s.requireUnused(t, minute(610), nil, "2027-01-01 80 0")
}

func TestCapacity_IsOnlyInUnfilteredReports(t *testing.T) {
	s := newStoredLedger()
	s.sample(minute(0), minute(1), GPUCount{GPUs: 8})
	for _, q := range []ganginfo.UsageQuery{
		{Filter: gang.UsageKey{Tenant: "acme"}}, {Filter: gang.UsageKey{Tier: "production"}}, {Organization: "o"}, {OrganizationOf: "acme"},
	} {
		if report, _ := s.Snapshot(minute(1), nil).Report(q); report.Unused != nil || !report.CapacityFrom.IsZero() {
			t.Errorf("%+v reports %+v", q, report)
		}
	}
}
