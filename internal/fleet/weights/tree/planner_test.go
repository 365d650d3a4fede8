package tree_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/fleet/weights/tree"
	"github.com/gangd/gangd/internal/sim/network"
)

const (
	fleetSize  = 64
	modelBytes = 50e9 // 50 s at the default rates
)

// fleet is a planner on a simulated network with eight nodes in each leaf.
type fleet struct {
	*testing.T
	settings weights.Settings
	planner  *tree.Planner
	network  *network.Network
	versions map[string]*network.Version
	now      time.Duration
	busy     bool
}

func nodeName(i int) string { return fmt.Sprintf("%d-%d", i/8, i%8) }

func leafOf(node string) string { return node[:1] }

func newFleet(t *testing.T, s weights.Settings, digests ...string) *fleet {
	f := &fleet{T: t, settings: s, network: network.New(config.DefaultHardware(), nil), versions: make(map[string]*network.Version)}
	for i := range fleetSize {
		f.network.AddNode(nodeName(i), []string{leafOf(nodeName(i))})
	}
	f.replaceLeader()
	f.run(network.Tick)
	for _, digest := range digests {
		f.versions[digest] = f.network.AddVersion(digest, modelBytes)
		for i := range fleetSize {
			f.planner.RequestDownload(f.clock(), nodeName(i), digest, modelBytes)
		}
	}
	return f
}

func (f *fleet) replaceLeader() {
	f.planner = tree.New(f.settings, tree.Hooks{Busy: func(string) bool { return f.busy }, Ready: func(string, string, bool) {}})
}

func (f *fleet) clock() time.Time { return time.Unix(0, 0).Add(f.now) }

// run advances the simulation, and checks the limits every second.
func (f *fleet) run(d time.Duration) {
	for end := f.now + d; f.now < end; f.now += network.Tick {
		f.network.Step(f.now, func(id string, r weights.Report) {
			f.planner.ApplyReport(f.clock(), tree.Node{ID: id, Name: id, Domains: []string{leafOf(id)}}, r)
		})
		for _, o := range f.planner.Plan(f.clock()) {
			f.network.Order(o.Node, o.Order)
		}
		if f.now%time.Second != 0 {
			continue
		}
		readers := 0
		for digest := range f.versions {
			children := make(map[string]int)
			for _, n := range f.planner.Nodes(digest) {
				children[n.Source]++
				if n.Source != "" && n.Source != weights.Origin && children[n.Source] > f.settings.Fanout {
					f.Fatalf("%s exceeds the fanout at %s", n.Source, f.now)
				}
			}
			readers += children[weights.Origin]
		}
		if readers > f.settings.OriginReaders {
			f.Fatalf("%d nodes read the origin at %s, more than OriginReaders", readers, f.now)
		}
	}
}

func (f *fleet) checkDownloads(downloads int, originCopies float64) {
	f.Helper()
	for digest, v := range f.versions {
		if v.Downloads != downloads || float64(v.OriginBytes) > originCopies*modelBytes {
			f.Errorf("%s at %s: got %+v, want %d downloads from %g copies", digest, f.now, *v, downloads, originCopies)
		}
	}
}

func TestPlanner_EachLeafHasOneIncomingStream(t *testing.T) {
	f := newFleet(t, weights.DefaultSettings(), "v")
	f.run(10 * time.Second)
	incoming := 0
	for _, n := range f.planner.Nodes("v") {
		if leafOf(n.Source) != leafOf(n.Node) {
			incoming++
		}
	}
	if incoming != fleetSize/8 {
		t.Errorf("%d streams enter %d leaf domains, want one each", incoming, fleetSize/8)
	}
	f.run(45 * time.Second)
	f.checkDownloads(fleetSize, 1)
	if f.planner.Active() || f.network.Active() {
		t.Error("orders or reports continue after the last download")
	}
}

func TestPlanner_UrgentVersionReadsOriginFirst(t *testing.T) {
	f := newFleet(t, weights.Settings{OriginReaders: 1, Fanout: 2}, "a", "b", "c")
	f.planner.Prioritize([]string{"c"})
	f.run(4 * time.Minute)
	f.checkDownloads(fleetSize, 1)
	if f.versions["c"].Completed > f.versions["a"].Completed {
		t.Error("the urgent version did not complete first")
	}
}

func TestPlanner_SlowNodeDelaysOnlyItself(t *testing.T) {
	for _, slow := range []int{0, 1, 3, 8, 63} {
		f := newFleet(t, weights.DefaultSettings(), "v")
		f.run(5 * time.Second)
		f.network.SetSpeed(nodeName(slow), 0.01)
		f.run(85 * time.Second)
		f.checkDownloads(fleetSize-1, 1.5)
	}
}

func TestPlanner_HungNodeLosesOriginSlotAndChildren(t *testing.T) {
	f := newFleet(t, weights.Settings{OriginReaders: 1, Fanout: 2}, "v")
	f.run(5 * time.Second)
	f.network.SetSpeed(nodeName(0), 0) // the origin's reader stays connected, but reports nothing
	f.run(3 * time.Minute)
	f.checkDownloads(fleetSize-1, 1.5)
	f.network.SetSpeed(nodeName(0), 1)
	f.run(2 * time.Minute)
	f.checkDownloads(fleetSize, 1.5)
}

func TestPlanner_MissedHeartbeatCausesNoSecondOriginRead(t *testing.T) {
	for _, at := range []time.Duration{20 * time.Second, 30 * time.Second} { // before and after the origin's reader completes its download
		f := newFleet(t, weights.DefaultSettings(), "v")
		f.run(at)
		f.network.SetSpeed(nodeName(0), 0)
		f.planner.Remove(nodeName(0))
		f.run(2 * time.Second)
		f.network.SetSpeed(nodeName(0), 1)
		f.run(45 * time.Second)
		f.checkDownloads(fleetSize, 1)
	}
}

func TestPlanner_NewLeaderAdoptsTree(t *testing.T) {
	f := newFleet(t, weights.DefaultSettings(), "v")
	f.run(10 * time.Second)
	f.network.SetSpeed(nodeName(1), 0) // this node never reports to the new leader
	f.replaceLeader()
	f.run(55 * time.Second)
	f.checkDownloads(fleetSize-1, 1)
}

func TestPlanner_NewLeaderBreaksCycle(t *testing.T) {
	f := newFleet(t, weights.DefaultSettings(), "v")
	f.run(time.Second)
	f.network.Order(nodeName(0), weights.Order{Fetches: []weights.Fetch{{Digest: "v", Assignment: 1, Source: weights.Source{Node: nodeName(3)}}}})
	f.replaceLeader()
	f.run(time.Minute)
	f.checkDownloads(fleetSize, 1)
}

func TestPlanner_CapsBandwidthOnlyWhileGangsRun(t *testing.T) {
	f := newFleet(t, weights.Settings{OriginReaders: 1, Fanout: 2, BusyBandwidthMbit: 1000}, "v")
	f.busy = true
	f.run(time.Minute)
	f.checkDownloads(0, 60*1000*weights.BytesPerMbit/modelBytes)
	f.busy = false
	f.run(time.Minute)
	f.checkDownloads(fleetSize, 1)
}
