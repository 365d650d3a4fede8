package coordinator

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
)

// retainedSizes returns the size of everything that a world retains: each map and slice of the core and its engine,
// the Consul records by kind, Nomad's jobs and the keepers.
func (w *world) retainedSizes() map[string]int {
	out := map[string]int{
		"jobs in Nomad": len(w.jobs), "keepers": len(w.keepers),
	}
	for key := range w.kv {
		kind, _, _ := strings.Cut(key, "/")
		out["records of "+kind]++
	}
	_, engine := w.core.Engine()
	maps.Copy(out, sizes(w.core))
	maps.Copy(out, sizes(engine))
	usageHistory := regexp.MustCompile(`^records of (charges|ledger|capacity)$|^ledger\.history|^writeset.*(Month|Account|Capacity)\]`) // usage history is kept for 13 months
	maps.DeleteFunc(out, func(what string, _ int) bool { return usageHistory.MatchString(what) })
	return out
}

// sizes returns the lengths of the maps and slices in a struct and in the
// coordinator's structs that it refers to, keyed by "package.Type.field".
func sizes(root any) map[string]int {
	out := make(map[string]int)
	seen := make(map[reflect.Type]bool)
	var walk func(reflect.Value)
	walk = func(v reflect.Value) {
		seen[v.Type()] = true
		for i := range v.NumField() {
			switch f := reflect.Indirect(v.Field(i)); f.Kind() {
			case reflect.Map, reflect.Slice:
				out[v.Type().String()+"."+v.Type().Field(i).Name] = f.Len()
			case reflect.Struct:
				if !seen[f.Type()] && strings.Contains(f.Type().PkgPath(), "/coordinator") {
					walk(f)
				}
			}
		}
	}
	walk(reflect.Indirect(reflect.ValueOf(root)))
	return out
}

// sizeOf sums the entries of sizes(w.core) whose keys start with prefix. It fails the test if there is no such key.
func (w *world) sizeOf(prefix string) (total int) {
	w.t.Helper()
	found := false
	for key, n := range sizes(w.core) {
		if strings.HasPrefix(key, prefix) {
			total += n
			found = true
		}
	}
	if !found {
		w.t.Fatalf("the core has no map or slice named %s*", prefix)
	}
	return total
}

// dailyFaults holds the faults of one simulated day. Each hits one gang through one of its keepers.
var dailyFaults = []func(w *world, id gang.ID, k *simKeeper){
	func(*world, gang.ID, *simKeeper) {},
	func(w *world, _ gang.ID, k *simKeeper) { // a rank dies
		w.send(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "killed"})
	},
	func(w *world, id gang.ID, _ *simKeeper) { w.send(msg.CancelRequest{ID: id, Reply: 1 << 30}) },
	func(w *world, _ gang.ID, k *simKeeper) { // an operator stops its lane
		w.purgeExternally(k.job, k.lane)
		w.stopTask(k, "job stop")
	},
	func(w *world, _ gang.ID, k *simKeeper) { // its node is cut off for a while
		w.disconnectNode(k.node)
		w.send(msg.HostSilent{UUIDs: k.node.uuids})
		w.tickFor(5 * time.Second)
		w.reconnectNode(k.node)
	},
	func(w *world, _ gang.ID, _ *simKeeper) { w.restart(2) },
}

// simulateDay runs one gang of a new tenant through each of dailyFaults, replaces a node that has a quarantined GPU,
// and then idles for 24 hours.
func (w *world) simulateDay(day int) {
	for i, inject := range dailyFaults {
		w.until(2, "the leader schedules", func() bool { return w.core.step.Deciding() })
		spec := tierSpec([]string{"interactive", "production", "background"}[i%3], 16, 8)
		spec.Tenant = fmt.Sprintf("user-%d-%d", day, i)
		spec.Checkpoint = &gang.Checkpoint{}
		id, keepers := w.startGang(2, spec)
		w.awaitStep(id, 2)
		inject(w, id, keepers[0])
		w.until(2, "the gang's end", func() bool { return w.ended[id] != "" })
	}
	w.replaceNode(w.nodes[day%len(w.nodes)], day)
	w.until(2, "the lanes are closed", func() bool { return w.core.lanes.Count() == 0 && len(w.keepers) == 0 && len(w.inbox) == 0 })
	for range 24 * 6 {
		w.now = w.now.Add(10 * time.Minute)
		w.send(msg.Tick{})
		for range 20 {
			w.advance(2)
		}
	}
}

// replaceNode quarantines one of a node's GPUs, and then replaces the node with one that has other GPUs.
func (w *world) replaceNode(n *simNode, day int) {
	w.core.health.Quarantine(n.uuids[:1], gang.Quarantine{Why: "fan noise", Manual: true})
	w.send(msg.HostSilent{UUIDs: n.uuids})
	w.send(msg.NodeRemoved{ID: n.id})
	n.id = fmt.Sprintf("node-%d%d", day, slices.Index(w.nodes, n))
	for i := range n.uuids {
		n.uuids[i] = fmt.Sprintf("GPU-%s-%d", n.id, i)
	}
	w.send(msg.NodeChanged{Node: w.nodeView(slices.Index(w.nodes, n), 2)})
	w.reportHost(n)
}

// growthTolerance is the allowed difference between days, such as a tier that has a waiting gang on only one of them.
// A daily leak exceeds it by the end of the week.
const growthTolerance = 4

// Nothing leaks: at the end of each day of a week, the world retains no more than after the second day.
func TestState_DoesNotGrowOverAWeek(t *testing.T) {
	w := newWorld(t, 900, 4, 2)
	w.maxFinished = 4
	w.laneIdle = 5 * time.Second
	w.retention = 12 * time.Hour
	w.startTerm(2)
	var second map[string]int
	for day := range 7 {
		w.simulateDay(day)
		now := w.retainedSizes()
		if day == 1 {
			second = now
		}
		for _, what := range slices.Sorted(maps.Keys(now)) {
			if day > 1 && now[what] > second[what]+growthTolerance {
				t.Errorf("day %d retains %d %s, but day 2 retained only %d", day+1, now[what], what, second[what])
			}
		}
	}
	t.Logf("at the end: %v", w.retainedSizes())
}
