package scheduler

import (
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// preemptBesideANeighbor fills two nodes, and submits "urgent", which preempts the gang on n-0. It returns the stop's deadline.
func preemptBesideANeighbor(t *testing.T) (*harness, time.Time) {
	h := newHarness(t, benchNode("n-0", "l0"))
	h.reconfigure(func(c *Config) { c.Tiers[0].Grace = 10 * time.Second })
	h.submit(gangNeeding("victim", "low", 8, gang.Need{}, time.Hour))
	h.apply(NodeSet{benchNode("n-1", "l0")})
	h.submit(gangNeeding("neighbor", "high", 8, gang.Need{}, time.Hour))
	h.submit(gangNeeding("urgent", "high", 8, gang.Need{}, time.Minute))
	h.preemptedAfter("urgent")
	return h, decisionsOf[Stop](h)[0].By
}

func TestLateVictim_PreemptorStartsOnOtherFreeGPUs(t *testing.T) {
	h, deadline := preemptBesideANeighbor(t)
	h.apply(Release{Seat{ID: "neighbor", Attempt: 1}})
	h.requireWaitCode("urgent", client.WaitVictims)
	h.advance(deadline.Sub(h.now) + time.Second)
	h.requireNodes("urgent", "n-1")

	h.apply(Release{Seat{ID: "victim", Attempt: 1}})
	h.submit(gangNeeding("next", "low", 8, gang.Need{}, time.Hour))
	h.requireNodes("next", "n-0")
}

func TestLateVictim_PreemptorKeepsItsPlanWithoutOtherGPUs(t *testing.T) {
	h, deadline := preemptBesideANeighbor(t)
	h.submit(gangNeeding("rival", "high", 8, gang.Need{}, time.Minute))
	h.advance(deadline.Sub(h.now) + 10*time.Minute)
	h.requireWaitCode("urgent", client.WaitVictims)
	h.apply(Release{Seat{ID: "victim", Attempt: 1}})
	h.requireNodes("urgent", "n-0")
}

func TestLateVictim_PreemptorLeavesReservedGPUsAlone(t *testing.T) {
	h := newHarness(t, benchNode("n-0", "l0"))
	h.reconfigure(func(c *Config) { c.Tiers[0].Grace = 10 * time.Second })
	h.submit(gangNeeding("victim", "low", 4, gang.Need{}, time.Hour))
	h.submit(gangNeeding("long", "high", 4, gang.Need{}, 10*time.Hour))
	h.apply(NodeSet{benchNode("n-1", "l0")})
	h.submit(gangNeeding("short", "high", 4, gang.Need{}, 10*time.Minute))
	h.submit(gangNeeding("wide", "high", 8, gang.Need{}, time.Hour)) // It reserves n-1, of which half is free.
	h.submit(gangNeeding("urgent", "high", 4, gang.Need{}, 5*time.Hour))
	h.preemptedAfter("urgent")

	h.advance(decisionsOf[Stop](h)[0].By.Sub(h.now) + time.Second)
	h.requireWaitCode("urgent", client.WaitVictims)
	h.apply(Release{Seat{ID: "short", Attempt: 1}})
	h.requireNodes("wide", "n-1")
}
