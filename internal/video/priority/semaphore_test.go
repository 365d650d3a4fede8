package priority

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

func TestSemaphore_Invariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			s := Semaphore{Overcommit: rapid.Bool().Draw(t, "overcommit")}
			limit := rapid.IntRange(1, 3).Draw(t, "limit")
			type user struct {
				Rank
				holds atomic.Bool
				end   func()
			}
			var users []*user
			for seq := range uint64(40) {
				if len(users) > 0 && rapid.IntRange(0, 2).Draw(t, "leave") == 0 {
					i := rapid.IntRange(0, len(users)-1).Draw(t, "who")
					users[i].end()
					users = slices.Delete(users, i, i+1)
				} else {
					ctx, end := context.WithCancel(context.Background())
					defer end()
					u := &user{Rank: Rank{rapid.IntRange(-1, 1).Draw(t, "tier"), rapid.Int64Range(0, 9).Draw(t, "deadline"), seq}, end: end}
					users = append(users, u)
					go func() {
						if release, err := s.Acquire(ctx, u.Rank, limit); err == nil {
							u.holds.Store(true)
							context.AfterFunc(ctx, release)
						}
					}()
				}
				synctest.Wait()
				for _, u := range users {
					competing := 0
					peers := 0
					for _, holder := range users {
						if !holder.holds.Load() {
							continue
						}
						if !s.Overcommit || holder.Tier >= u.Tier {
							competing++
						}
						if holder.Tier == u.Tier {
							peers++
						}
						if !u.holds.Load() && holder.Seq > u.Seq && byUrgency(u.Rank, holder.Rank) <= 0 {
							t.Fatalf("%v overtook %v", holder.Rank, u.Rank)
						}
					}
					if !u.holds.Load() && competing < limit || peers > 2*limit || !s.Overcommit && competing > limit {
						t.Fatalf("limit violated or slot unused for %v: holds a slot = %t, %d competing holders, %d holders in its tier", u.Rank, u.holds.Load(), competing, peers)
					}
				}
			}
		})
	})
}

func TestRank_Order(t *testing.T) {
	if !slices.IsSortedFunc([]Rank{{1, 0, 5}, {0, 10, 4}, {0, 20, 3}, {0, 0, 1}, {0, 0, 2}}, byRank) {
		t.Error("want the order of tier, deadline and acceptance")
	}
}

func TestSemaphore_AdmitsFewerLargeHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var s Semaphore
		for i := range 3 {
			if _, err := s.AcquireLarge(ctx, Rank{}, 10, 5); (err == nil) != (i < 2) {
				t.Errorf("holder %d: AcquireLarge = %v, want only the first two to succeed", i, err)
			}
		}
	})
}
