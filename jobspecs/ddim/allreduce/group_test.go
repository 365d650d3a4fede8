package allreduce

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/jobspecs/ddim/sampler"
)

func newConfig(t *testing.T, worldSize int) Config {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return Config{Addr: l.Addr().String(), Gang: "sea", Attempt: 2, World: worldSize, Model: "m",
		JoinTimeout: 10 * time.Second, OpTimeout: 10 * time.Second}
}

func withRank(cfg Config, rank int) Config {
	cfg.Rank = rank
	return cfg
}

// joinAll joins all ranks, and returns their groups.
func joinAll(t *testing.T, ctx context.Context, cfg Config) []*Group {
	t.Helper()
	groups := make([]*Group, cfg.World)
	forEachRank(t, cfg.World, func(rank int) error {
		var err error
		groups[rank], err = Join(ctx, withRank(cfg, rank))
		return err
	})
	return groups
}

func forEachRank(t *testing.T, n int, do func(rank int) error) {
	t.Helper()
	var wg sync.WaitGroup
	for rank := range n {
		wg.Go(func() {
			if err := do(rank); err != nil {
				t.Errorf("rank %d: %v", rank, err)
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// The summands differ by orders of magnitude, so that adding them in a different order would change the result.
func TestSumInOrder_IsBitIdenticalAtEveryWorldSize(t *testing.T) {
	const frames, clips = 16, 5
	random := rand.New(rand.NewPCG(1, 2))
	perFrame := make([][]float64, frames)
	for f := range perFrame {
		for range clips {
			perFrame[f] = append(perFrame[f], math.Exp(40*random.Float64()))
		}
	}
	want := sampler.SumInOrder(perFrame)
	for _, worldSize := range []int{1, 2, 3, 4, 5, 8, 16} {
		groups := joinAll(t, t.Context(), newConfig(t, worldSize))
		for range 3 {
			forEachRank(t, worldSize, func(rank int) error {
				got, err := groups[rank].SumInOrder(t.Context(), perFrame[rank*frames/worldSize:(rank+1)*frames/worldSize])
				if err == nil && !reflect.DeepEqual(got, want) {
					err = fmt.Errorf("world %d: got %v, want %v", worldSize, got, want)
				}
				return err
			})
		}
		forEachRank(t, worldSize, func(rank int) error {
			blocks, err := groups[rank].Gather(t.Context(), []byte{byte(rank)})
			groups[rank].Leave() // the other ranks may leave before rank 0 has read their blocks
			if rank == 0 && len(blocks) != worldSize || rank != 0 && blocks != nil {
				return fmt.Errorf("gathered %v", blocks)
			}
			for i, b := range blocks {
				if len(b) != 1 || b[0] != byte(i) {
					return fmt.Errorf("gathered %v", blocks)
				}
			}
			return err
		})
	}
}

// Unrelated clients and ranks of a stale attempt are refused with a reason, and do not disturb the gang.
func TestJoin_RefusesMismatchedPeers(t *testing.T) {
	cfg := newConfig(t, 2)
	joined := make(chan *Group, 2)
	join := func(rank int) {
		g, err := Join(t.Context(), withRank(cfg, rank))
		if err != nil {
			t.Errorf("rank %d: %v", rank, err)
		}
		joined <- g
	}
	go join(0)
	for _, c := range []struct {
		change      func(*Config)
		wantMessage string
	}{
		{func(c *Config) { c.Attempt = 1 }, "this is attempt 2, not 1"},
		{func(c *Config) { c.Gang = "sky" }, `this is gang "sea", not "sky"`},
		{func(c *Config) { c.World = 3 }, "2, not 3"},
		{func(c *Config) { c.Model = "other" }, `this is model "m", not "other"`},
		{func(c *Config) {
			c.World = 2
			c.Rank = 9
		}, "rank 9 is out of range"},
	} {
		wrong := withRank(cfg, 1)
		wrong.JoinTimeout = 400 * time.Millisecond
		c.change(&wrong)
		if g, err := Join(t.Context(), wrong); g != nil || !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.wantMessage) {
			t.Errorf("got %v, want a refusal that says %q", err, c.wantMessage)
		}
	}
	silent, err := net.Dial("tcp", cfg.Addr) // sends nothing, and must not block the ranks
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	browser, err := net.Dial("tcp", cfg.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer browser.Close()
	if _, err := browser.Write([]byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	join(1)
	for range 2 {
		if g := <-joined; g != nil {
			defer g.Leave()
		}
	}
}

func TestJoin_RefusesDuplicateRank(t *testing.T) {
	cfg := newConfig(t, 3)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go Join(ctx, withRank(cfg, 0))
	if _, err := Join(ctx, withRank(cfg, 1)); err != nil {
		t.Fatal(err)
	}
	twin := withRank(cfg, 1)
	twin.JoinTimeout = 300 * time.Millisecond
	if _, err := Join(ctx, twin); !errors.Is(err, ErrRefused) && !errors.Is(err, ErrPeerLost) {
		t.Errorf("got %v", err)
	}
}

func TestJoin_TimesOutWithoutAllRanks(t *testing.T) {
	cfg := newConfig(t, 3)
	cfg.JoinTimeout = 300 * time.Millisecond
	for _, rank := range []int{0, 1} {
		if _, err := Join(t.Context(), withRank(cfg, rank)); !errors.Is(err, ErrPeerLost) {
			t.Errorf("rank %d: %v", rank, err)
		}
	}
}

// When one rank dies, all others notice immediately, although none of them is waiting for it.
func TestGroup_AllRanksNoticeALostRank(t *testing.T) {
	groups := joinAll(t, t.Context(), newConfig(t, 4))
	start := time.Now()
	groups[3].peers[0].conn.Close() // as if rank 3's process were killed
	for rank, g := range groups {
		select {
		case <-g.Context().Done():
		case <-time.After(5 * time.Second):
			t.Fatalf("rank %d did not notice the lost rank", rank)
		}
		if _, err := g.SumInOrder(t.Context(), [][]float64{{1}}); !errors.Is(err, ErrPeerLost) {
			t.Errorf("rank %d: %v", rank, err)
		}
	}
	if took := time.Since(start); took > 2*time.Second {
		t.Errorf("the ranks took %v to notice the loss, want at most 2s", took)
	}
	if err := groups[1].Err(); !strings.Contains(err.Error(), "rank 3") && !strings.Contains(err.Error(), "rank 0") {
		t.Errorf("rank 1's error is %v, want one that names rank 3 or rank 0", err)
	}
}

func TestSumInOrder_TimesOutOnSilentRank(t *testing.T) {
	cfg := newConfig(t, 3)
	cfg.OpTimeout = 200 * time.Millisecond
	groups := joinAll(t, t.Context(), cfg)
	forEachRank(t, 2, func(rank int) error { // rank 2 hangs
		if _, err := groups[rank].SumInOrder(t.Context(), [][]float64{{1}}); !errors.Is(err, ErrPeerLost) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
}

func TestGroup_AbortsWhenItsContextIsCancelled(t *testing.T) {
	reason := errors.New("cancelled by the user")
	ctx, cancel := context.WithCancelCause(t.Context())
	groups := joinAll(t, ctx, newConfig(t, 2))
	cancel(reason)
	forEachRank(t, 2, func(rank int) error {
		if _, err := groups[rank].SumInOrder(ctx, [][]float64{{1}}); !errors.Is(err, reason) && !errors.Is(err, ErrPeerLost) {
			return fmt.Errorf("got %w", err)
		}
		return nil
	})
}

func TestSumInOrder_RejectsMalformedBlock(t *testing.T) {
	groups := joinAll(t, t.Context(), newConfig(t, 2))
	if _, err := groups[1].Gather(t.Context(), []byte{1, 2, 3}); err != nil { // not a whole number of vectors
		t.Fatal(err)
	}
	if _, err := groups[0].SumInOrder(t.Context(), [][]float64{{1}}); !errors.Is(err, ErrPeerLost) {
		t.Errorf("got %v", err)
	}
}

func TestRotate(t *testing.T) {
	for _, worldSize := range []int{1, 2, 5} {
		groups := joinAll(t, t.Context(), newConfig(t, worldSize))
		for places := range 3 {
			forEachRank(t, worldSize, func(rank int) error {
				got, err := groups[rank].Rotate(t.Context(), places, []byte{byte(rank)})
				if want := (rank + 2*worldSize - places) % worldSize; err == nil && (len(got) != 1 || int(got[0]) != want) {
					err = fmt.Errorf("world %d, %d places: got %v, want the block of rank %d", worldSize, places, got, want)
				}
				return err
			})
		}
		for _, g := range groups {
			g.Leave()
		}
	}
}

func TestAbandon_NotifiesAllRanks(t *testing.T) {
	for _, failing := range []int{0, 2} {
		groups := joinAll(t, t.Context(), newConfig(t, 3))
		groups[failing].Abandon(errors.New("no room"))
		for rank, g := range groups {
			<-g.Context().Done()
			if err := g.Err(); !errors.Is(err, ErrPeerLost) || failing == 0 && !strings.Contains(err.Error(), "rank 0 has failed: no room") {
				t.Errorf("when rank %d fails, rank %d returns %v, want ErrPeerLost with the reason", failing, rank, err)
			}
		}
	}
}
