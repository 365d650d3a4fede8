package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// preemptBesideANeighbor fills two nodes, and submits "urgent", which preempts the gang on n-0. It returns the stop's deadline.
func preemptBesideANeighbor(t *testing.T) (*harness, time.Time) {
	b := newHarness(t, benchNode("n-0", "l0"))
	b.reconfigure(func(c *Config) { c.Tiers[0].Grace = 10 * time.Second })
	b.submit(gangNeeding("victim", "low", 8, gang.Need{}, time.Hour))
	b.apply(NodeSet{benchNode("n-1", "l0")})
	b.submit(gangNeeding("neighbor", "high", 8, gang.Need{}, time.Hour))
	b.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Minute))
	b.preemptedAfter("urgent")
	return b, decided[Stop](b)[0].By
}

func TestLateVictim_PreemptorStartsOnOtherFreeGPUs(t *testing.T) {
	b, deadline := preemptBesideANeighbor(t)
	b.apply(Release{Seat{ID: "neighbor", Attempt: 1}})
	b.wantCode("urgent", client.WaitVictims)
	b.advance(deadline.Sub(b.now) + time.Second)
	b.wantNodes("urgent", "n-1")

	b.apply(Release{Seat{ID: "victim", Attempt: 1}})
	b.submit(gangNeeding("next", "low", 8, gang.Need{}, time.Hour))
	b.wantNodes("next", "n-0")
}

func TestLateVictim_PreemptorKeepsItsPlanWithoutOtherGPUs(t *testing.T) {
	b, deadline := preemptBesideANeighbor(t)
	b.submit(gangNeeding("rival", "high", 8, gang.Need{}, time.Minute))
	b.advance(deadline.Sub(b.now) + 10*time.Minute)
	b.wantCode("urgent", client.WaitVictims)
	b.apply(Release{Seat{ID: "victim", Attempt: 1}})
	b.wantNodes("urgent", "n-0")
}

func TestLateVictim_PreemptorLeavesReservedGPUsAlone(t *testing.T) {
	b := newHarness(t, benchNode("n-0", "l0"))
	b.reconfigure(func(c *Config) { c.Tiers[0].Grace = 10 * time.Second })
	b.submit(gangNeeding("victim", "low", 4, gang.Need{}, time.Hour))
	b.submit(gangNeeding("long", "high", 4, gang.Need{}, 10*time.Hour))
	b.apply(NodeSet{benchNode("n-1", "l0")})
	b.submit(gangNeeding("short", "high", 4, gang.Need{}, 10*time.Minute))
	b.submit(gangNeeding("wide", "high", 8, gang.Need{}, time.Hour)) // it reserves n-1, of which half is free
	b.submit(gangNeeding("urgent", "high", 4, gang.Need{}, 5*time.Hour))
	b.preemptedAfter("urgent")

	b.advance(decided[Stop](b)[0].By.Sub(b.now) + time.Second)
	b.wantCode("urgent", client.WaitVictims)
	b.apply(Release{Seat{ID: "short", Attempt: 1}})
	b.wantNodes("wide", "n-1")
}
