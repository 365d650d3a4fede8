package keeper

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/cache"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// pinnedLane holds a lease on a model with one file.
type pinnedLane struct {
	*keeper
	t        *testing.T
	config   *launch.Config
	cache    *cache.Cache
	manifest []byte
	lease    *cache.Lease
}

const modelContent = "weights"

func newPinnedLane(t *testing.T, cfg lane.Config) *pinnedLane {
	p := &pinnedLane{t: t}
	dir := t.TempDir()
	h := weights.NewHasher()
	h.Write([]byte(modelContent))
	var err error
	p.cache, err = cache.Open(dir, 0)
	p.must(err)
	t.Cleanup(func() { p.cache.Close() })
	p.manifest, _ = (&weights.Manifest{Format: weights.Format, Files: []weights.File{h.File("model")}}).Encode()
	p.fill()
	p.lease, err = cache.Acquire(dir, weights.Sum(p.manifest))
	p.must(err)
	t.Cleanup(func() { p.lease.Close() })
	cfg.Node.WeightsDir = dir
	p.keeper = newTestKeeper(t, cfg)
	run := &linkpb.Run{Pins: []*linkpb.Pin{{Kind: string(gang.PinModel), Digest: p.lease.Digest}}}
	p.config = prepareWith(t, p.keeper, run, p.parking.Pins, p.parking)
	return p
}

func (p *pinnedLane) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// fill downloads or repairs the model.
func (p *pinnedLane) fill() {
	d, err := p.cache.Begin(p.t.Context(), p.manifest, nil)
	p.must(err)
	defer d.Close()
	for piece := range d.Missing() {
		p.must(d.Store(p.t.Context(), piece, strings.NewReader(modelContent)))
	}
	p.must(d.Publish())
}

func (p *pinnedLane) damage() {
	path := filepath.Join(p.lease.Dir, "model")
	p.must(errors.Join(os.Chmod(path, 0o644), os.WriteFile(path, []byte("damaged"), 0), os.Chtimes(path, time.Time{}, time.Now())))
}

// requireUnusable dispatches a run, and checks that the dispatch fails with ErrPinUnusable.
func (p *pinnedLane) requireUnusable() {
	p.t.Helper()
	e, _ := p.dispatch(p.t.Context(), machine.Dispatch{Run: &linkpb.Run{Gang: "sea-1", Attempt: 1, Member: 1, World: 1, Peers: []string{"a"}}})
	if !errors.Is(e.Err, machine.ErrPinUnusable) {
		p.t.Errorf("got %v, want ErrPinUnusable", e.Err)
	}
}

func requireDiscard(t *testing.T, e machine.Event) {
	t.Helper()
	if discard, _ := e.(machine.PinDiscarded); !errors.Is(discard.Err, machine.ErrPinUnusable) {
		t.Errorf("got %+v, want a discarded pin", e)
	}
}

func TestPins_EachRunWithoutProtocolChecksTheFiles(t *testing.T) {
	p := newPinnedLane(t, lane.Config{Protocol: taskconfig.ProtocolNone, Command: "/bin/true"})
	p.damage()
	p.requireUnusable()
}

func TestPins_LaneIsNotReusedAfterARepair(t *testing.T) {
	p := newPinnedLane(t, lane.Config{})
	p.damage()
	p.fill()
	p.requireUnusable()
}

func TestPins_DiscardDuringALoadIsNotBlamedOnTheGang(t *testing.T) {
	p := newPinnedLane(t, lane.Config{Command: "/bin/sh", Args: []string{"-c", `cat "$GANGD_MODEL_DIR/model"`}})
	p.damage()
	p.must(p.cache.Verify(t.Context(), p.lease.Digest))
	_, err := p.ranks.start(p.config, 0, runner.Attempt{}, nil)
	p.must(err)
	requireDiscard(t, <-p.events)
}

func TestPins_DiscardIsNoticed(t *testing.T) {
	p := newPinnedLane(t, lane.Config{})
	p.must(p.cache.Verify(t.Context(), p.lease.Digest))
	p.parking.PostDiscards()
	if len(p.events) > 0 {
		t.Fatal("an intact copy was reported")
	}
	p.damage()
	p.fill()
	requireDiscard(t, <-p.events)
}
