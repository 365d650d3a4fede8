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

// counts are how many there are of all that a world keeps: each map and list of the
// core and of its engine, the records in Consul by kind, what is in Nomad, on the nodes
// and in the blob store.
func (w *world) countsOfAll() map[string]int {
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
	usageHistory := regexp.MustCompile(`^records of (charges|ledger)$|^ledger\.history|^writeset.*(Month|Account)\]`) // it lasts 13 months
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

// size sums the core's sizes whose keys have a prefix. It fails if there is no such key.
func (w *world) size(prefix string) (total int) {
	w.t.Helper()
	found := false
	for key, n := range sizes(w.core) {
		if strings.HasPrefix(key, prefix) {
			total = total + n
			found = true
		}
	}
	if !found {
		w.t.Fatalf("the core has no map or slice named %s*", prefix)
	}
	return total
}

// troubles are what befalls a gang of a day's work, through one of its keepers.
var troubles = []func(w *world, id gang.ID, k *simKeeper){
	func(*world, gang.ID, *simKeeper) {},
	func(w *world, _ gang.ID, k *simKeeper) { // a rank dies
		w.tell(msg.KeeperRankExit{Keeper: k.id(), Run: k.run, Message: "killed"})
	},
	func(w *world, id gang.ID, _ *simKeeper) { w.tell(msg.CancelRequest{ID: id, Reply: 1 << 30}) },
	func(w *world, _ gang.ID, k *simKeeper) { // an operator stops its lane
		w.purgedBy(k.job, k.lane)
		w.stopTask(k, "job stop")
	},
	func(w *world, _ gang.ID, k *simKeeper) { // its node is cut off for a while
		w.cut(k.node)
		w.tell(msg.HostSilent{UUIDs: k.node.uuids})
		w.pass(5 * time.Second)
		w.rejoin(k.node)
	},
	func(w *world, _ gang.ID, _ *simKeeper) { w.restart(2) },
}

// aDay has gangs of new tenants run through what befalls a cluster, and a GPU go into
// quarantine and be replaced with its node; then it is night.
func (w *world) aDay(day int) {
	for i, trouble := range troubles {
		w.until(2, "deciding", func() bool { return w.core.step.Deciding() })
		spec := tiered([]string{"interactive", "production", "background"}[i%3], 16, 8)
		spec.Tenant = fmt.Sprintf("user-%d-%d", day, i)
		spec.Checkpoint = &gang.Checkpoint{}
		id, keepers := w.running(2, spec)
		w.steps(id, 2)
		trouble(w, id, keepers[0])
		w.until(2, "its end", func() bool { return w.ended[id] != "" })
	}
	w.replace(w.nodes[day%len(w.nodes)], day)
	w.until(2, "the lanes are closed", func() bool { return w.core.lanes.Count() == 0 && len(w.keepers) == 0 && len(w.mail) == 0 })
	for range 24 * 6 {
		w.now = w.now.Add(10 * time.Minute)
		w.tell(msg.Tick{})
		for range 20 {
			w.advance(2)
		}
	}
}

// replace puts a machine with other GPUs into the place of one, of which a GPU was in
// quarantine.
func (w *world) replace(n *simNode, day int) {
	w.core.health.Quarantine(n.uuids[:1], gang.Quarantine{Why: "fan noise", Manual: true})
	w.tell(msg.HostSilent{UUIDs: n.uuids})
	w.tell(msg.NodeRemoved{ID: n.id})
	n.id = fmt.Sprintf("node-%d%d", day, slices.Index(w.nodes, n))
	for i := range n.uuids {
		n.uuids[i] = fmt.Sprintf("GPU-%s-%d", n.id, i)
	}
	w.tell(msg.NodeChanged{Node: w.view(slices.Index(w.nodes, n), 2)})
	w.hello(n)
}

// few is by how many days may differ: somebody waits in a tier on one of them, and not
// on another. What is left over each day is more by the end of the week.
const few = 4

// What is made is collected: at the end of each day of a week there is no more than on
// the second one.
func TestAWeekLeavesNoMoreThanADay(t *testing.T) {
	w := newWorld(t, 900, 4, 2)
	w.maxFinished = 4
	w.laneIdle = 5 * time.Second
	w.retention = 12 * time.Hour
	w.boot(2)
	var second map[string]int
	for day := range 7 {
		w.aDay(day)
		now := w.countsOfAll()
		if day == 1 {
			second = now
		}
		for _, what := range slices.Sorted(maps.Keys(now)) {
			if day > 1 && now[what] > second[what]+few {
				t.Errorf("on day %d there are %d %s, on the second there were %d", day+1, now[what], what, second[what])
			}
		}
	}
	t.Logf("at the end: %v", w.countsOfAll())
}
