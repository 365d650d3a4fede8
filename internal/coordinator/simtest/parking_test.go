package simtest

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	real "github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// modelBytes is the size of every model. A lane can park three.
const modelBytes = 1 << 30

// parkedModels share the template ddim. Two are versions of one name.
var parkedModels = []runner.Model{
	{Name: "small"}, {Name: "large"}, {Name: "wan", Version: strings.Repeat("1", 64)}, {Name: "wan", Version: strings.Repeat("2", 64)},
}

// parks reports whether the world's template ddim has park_memory. The other worlds draw no random numbers for parking.
func (w *world) parks() bool { return w.seed%5 >= 3 }

func (w *world) template(name string, version uint64) msg.Template {
	t := msg.Template{Version: version}
	if w.parks() && name == "ddim" {
		t.ParkBytes = 3 * modelBytes
	}
	return t
}

// chooseModel gives a gang a random model, if the world parks models. It also writes the model into the params, which
// reach the ranks whatever the leader does, so that checkModel can compare the two.
func (w *world) chooseModel(spec *gang.Spec) {
	if !w.parks() || spec.Template != "ddim" {
		return
	}
	m := parkedModels[w.rng.IntN(len(parkedModels))]
	spec.Model = m.Name
	if m.Version != "" {
		spec.Pins = gang.Pins{{Kind: gang.PinModel, Name: m.Name, Digest: m.Version, Bytes: modelBytes}}
		spec.Model = spec.Pins[0].String()
	}
	spec.Params = append(bytes.TrimSuffix(spec.Params, []byte("}")), ","+modelParam(m)+"}"...)
}

func modelParam(m runner.Model) string { return fmt.Sprintf(`"model":"%s@%s"`, m.Name, m.Version) }

// reportCache reports that the node has all model versions on disk.
func (n *node) reportCache(st *stream) {
	if !n.w.parks() {
		return
	}
	report := weights.Report{CapacityBytes: 1 << 40}
	for _, m := range parkedModels {
		if m.Version != "" {
			report.Copies = append(report.Copies, weights.Copy{Digest: m.Version, State: weights.Ready, Bytes: modelBytes, Total: modelBytes})
		}
	}
	n.driver.sendToAgent(st, func() { st.server.forward(link.CacheReported{UUIDs: n.uuids, Report: report}) })
}

// rankModels holds the models of one rank of a runner that can park them.
type rankModels struct {
	// held is nil unless the runner parks. It includes the models that are loading.
	held   map[int]runner.Model
	active int
	// freeAt is when the rank completes its last foreground order. Later orders wait for it, which keeps the
	// responses in order.
	freeAt time.Time
}

// checkModel checks that a gang runs on its own model and version.
func (w *world) checkModel(k *keeper, run *linkpb.Run) {
	for _, r := range k.ranks {
		active := r.models.held[r.models.active]
		if r.models.held != nil && bytes.Contains(run.GetParams(), []byte(`"model"`)) && !bytes.Contains(run.GetParams(), []byte(modelParam(active))) {
			w.failf("%s runs gang %s with the params %s on the model %+v", k, run.GetGang(), run.GetParams(), active)
		}
	}
}

// performParking performs a parking action, and returns false for any other action.
func (k *keeper) performParking(a real.Action) bool {
	switch a := a.(type) {
	case real.OpenModel:
		k.after(k.w.delay(), func() { k.handle(real.ModelOpened{ID: a.ID, SharedDir: "shm"}) })
	case real.MeasureModel:
		k.after(k.w.delay(), func() { k.handle(real.ModelMeasured{ID: a.ID, SharedBytes: modelBytes}) })
	case real.CloseModel:
		k.after(k.w.delay(), func() { k.handle(real.ModelClosed(a)) })
	case real.BeginSwitch:
		k.w.counts["model switches"]++
	case real.Broadcast:
		k.broadcast(a.Message)
	default:
		return false
	}
	return true
}

// acceptParking makes the ranks send their hello and wait for orders.
func (k *keeper) acceptParking() {
	for _, r := range k.ranks {
		r.models.held = make(map[int]runner.Model)
		k.after(k.w.delay(), func() { r.sendToKeeper(runner.Hello{LocalRank: r.local, Parking: true}) })
	}
}

// broadcast makes the ranks execute an order. One rank may fail, except while loading the lane's first model, which
// would count against the gang.
func (k *keeper) broadcast(m runner.Message) {
	failing := -1
	load := k.w.between(20*time.Millisecond, 800*time.Millisecond)
	if k.w.lane(k.lane).ready && !k.w.site.reliableSwitches && k.w.oneIn(8) {
		failing = 0
	}
	if order, is := m.(runner.Load); is && order.Background {
		k.w.counts["background loads"]++
	}
	for _, r := range k.ranks {
		switch m := m.(type) {
		case runner.Load:
			r.load(m, load, r.local == failing)
		case runner.Wake:
			r.inOrder(func() { r.wake(m.ID, r.local == failing) })
		case runner.Evict:
			r.inOrder(func() { delete(r.models.held, m.ID); r.sendToKeeper(runner.Evicted(m)) })
		}
	}
}

func (r *rank) inOrder(do func()) {
	wait := max(0, r.models.freeAt.Sub(r.w.now)) + time.Microsecond + r.w.delay()
	r.models.freeAt = r.w.now.Add(wait)
	r.after(wait, do)
}

func (r *rank) load(m runner.Load, took time.Duration, fails bool) {
	r.models.held[m.ID] = m.Model
	r.after(took+r.w.delay(), func() {
		switch _, wanted := r.models.held[m.ID]; {
		case !wanted:
		case fails:
			r.w.counts["failed loads"]++
			r.sendToKeeper(runner.ModelError{ID: m.ID, Class: runner.ClassLoad})
		case m.MaxBytes > 0 && m.MaxBytes < modelBytes:
			r.sendToKeeper(runner.ModelError{ID: m.ID, Class: runner.ClassTooLarge, Bytes: modelBytes})
		default:
			r.sendToKeeper(runner.Loaded{ID: m.ID})
		}
	})
}

func (r *rank) wake(id int, fails bool) {
	r.models.active = 0
	if fails {
		r.w.counts["failed wakes"]++
		r.sendToKeeper(runner.ModelError{ID: id, Class: runner.ClassWake})
		return
	}
	r.models.active = id
	r.sendToKeeper(runner.Ready{ID: id, ModelDigest: "m"})
}
