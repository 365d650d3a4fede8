package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// maxRecords bounds those that a take-over is tried with.
const maxRecords = 100

// written is the store as text: a line for each record, its key first.
func written(kv map[string][]byte) string {
	var out strings.Builder
	for _, key := range slices.Sorted(maps.Keys(kv)) {
		fmt.Fprintf(&out, "%s %s\n", key, kv[key])
	}
	return out.String()
}

// storeOf reads that back.
func storeOf(text string) map[string][]byte {
	kv := make(map[string][]byte)
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if known := slices.ContainsFunc(recovery.Prefixes(), func(p string) bool { return strings.HasPrefix(key, p) }); known && len(kv) < maxRecords {
			kv[key] = []byte(value)
		}
	}
	return kv
}

// moments are what lies in Consul at some moments of a busy cluster.
func moments(f *testing.F) (texts []string) {
	w := warmWorld(f, 77, 3, 2)
	note := func() { texts = append(texts, written(w.kv)) }
	w.submit(saver("background", 16, 8))
	note() // it is launched
	w.tell(msg.TokenRequest{Record: tokenOf(3, auth.Token{Role: auth.Tenant, Tenant: "a"}), Reply: 901})
	w.tell(msg.WindowRequest{Window: gang.Window{Name: "w", From: gang.Millis(w.now.Add(time.Hour)), Until: gang.Millis(w.now.Add(2 * time.Hour)), Nodes: []string{"node-2"}}, Reply: 902})
	low, _ := w.victim()
	note() // one makes room for another
	w.until(2, "success", func() bool { return w.state(low) == gang.Succeeded })
	id, keepers := w.running(2, simSpec(8, 8))
	w.tell(msg.KeeperError{Keeper: keepers[0].id(), Run: msg.Run{Gang: id, Attempt: 1}, Class: msg.ClassCorrupt, Retryable: true, Message: "step 2"})
	note() // one of its GPUs is in quarantine
	return texts
}

// value is a text, a number or a truth in a record, and odd what is put in its place: a fuzzer
// that changes bytes alone rarely leaves JSON.
var (
	value = regexp.MustCompile(`[:\[,]("[^"]*"|-?[0-9.]+|true|false)`)
	odd   = []string{"-1", "0", "1", "63", "1000", "9223372036854775807", "-9223372036854775808", `""`, `"x"`, "[]", "null"}
)

// spoiled has something odd in the place of one value; as it was where that is 0.
func spoiled(text string, place, what uint16) string {
	values := value.FindAllStringSubmatchIndex(text, -1)
	if place == 0 || len(values) == 0 {
		return text
	}
	at := values[int(place)%len(values)]
	return text[:at[2]] + odd[int(what)%len(odd)] + text[at[3]:]
}

// Whatever lies in Consul, the next leader takes over: damaged records are set aside, all
// others make sense together, and gangs are accepted.
func FuzzTakeOver(f *testing.F) {
	for _, text := range moments(f) {
		if damages, err := recovery.Damages(recordsOf(storeOf(text))); err != nil || len(damages) > 0 {
			f.Fatalf("%v, %v in\n%s", err, damages, text)
		}
		f.Add(text, uint16(0), uint16(0))
		f.Add(text, uint16(1), uint16(1))
	}
	f.Fuzz(func(t *testing.T, text string, place, what uint16) {
		kv := storeOf(spoiled(text, place, what))
		found, err := recovery.Reconcile(recordsOf(kv), time.Time{})
		if err != nil {
			if !errors.Is(err, gang.ErrLaterSchema) {
				t.Fatalf("the take-over ends with %v", err)
			}
			return
		}
		h := &heir{t: t, kv: kv, now: time.Unix(1_800_000_100, 0), damaged: make(map[string]bool)}
		for _, d := range found.Damages {
			h.damaged[d.Key] = true
		}
		h.write(found.Repairs)
		h.leads(found.Restored)
	})
}

func recordsOf(kv map[string][]byte) []recovery.KV {
	var all []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(kv)) {
		all = append(all, recovery.KV{Key: key, Value: kv[key]})
	}
	return all
}

// heir is a core that takes over, alone with two nodes of which one was there before.
type heir struct {
	t       *testing.T
	now     time.Time
	core    *Core
	kv      map[string][]byte
	damaged map[string]bool // keys of records that were set aside
	answer  msg.Answer
}

func (h *heir) write(b gang.Batch) {
	for _, c := range b {
		h.kv[c.Key] = c.Value
		if c.Value == nil {
			delete(h.kv, c.Key)
		}
		delete(h.damaged, c.Key)
	}
}

func (h *heir) tell(in msg.Input) {
	h.now = h.now.Add(time.Millisecond)
	out := h.core.Step(h.now, in)
	for _, b := range out.Batches {
		h.write(b)
	}
	for _, a := range out.Actions {
		if a, is := a.(msg.Answer); is {
			h.answer = a
		}
	}
}

func (h *heir) leads(found msg.Restored) {
	h.core = NewCore(Config{
		Rules: worldRules, Fence: gang.Fence{Epoch: 1, Index: 1 << 40}, ReadyTimeout: 20 * time.Second, Lease: simLease, MaxQueue: 1000, MaxFinished: 1000, LaneIdle: 10 * time.Second,
	})
	h.tell(found)
	h.tell(msg.TemplateSeen{Name: "ddim", Version: 1})
	var views []msg.NodeView
	for _, id := range []string{"node-0", "node-9"} {
		v := msg.NodeView{ID: id, Ready: true, Eligible: true, Domains: []string{"l0"}, Devices: make(map[string]msg.GPUView)}
		for i := range 8 {
			g := msg.GPUView{UUID: fmt.Sprintf("GPU-%s-%d", id[5:], i), Index: i, Model: "H100-80GB", MemoryMiB: 81559, Healthy: true}
			v.Devices[g.UUID] = g
		}
		views = append(views, v)
	}
	h.tell(msg.NodesListed{Nodes: views})
	h.tell(msg.LaneJobsListed{})
	for _, v := range views {
		var gpus []msg.GPUView
		for _, u := range step.SortedKeys(v.Devices) {
			gpus = append(gpus, v.Devices[u])
		}
		h.tell(msg.Inventory{GPUs: gpus})
		h.tell(msg.DriverUp{UUIDs: step.SortedKeys(v.Devices)})
	}
	for range 3 {
		h.now = h.now.Add(warmUp)
		h.tell(msg.Tick{})
	}
	h.tell(msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 8)}, Templates: map[string]msg.Template{"ddim": {Version: 1}}})
	if h.answer.Err != nil {
		h.t.Fatalf("no gang is accepted: %v", h.answer.Err)
	}
	if err := h.core.Cluster().Check(); err != nil {
		h.t.Fatal(err)
	}
	damages, err := recovery.Damages(recordsOf(h.kv))
	for _, d := range damages {
		if !h.damaged[d.Key] {
			h.t.Errorf("this leader left the record %s damaged: %v", d.Key, d.Err)
		}
	}
	if err != nil {
		h.t.Error(err)
	}
}
