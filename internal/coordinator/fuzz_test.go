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

// maxRecords limits the number of records in one fuzz input.
const maxRecords = 100

// encodeStore returns the store as text, with one "key value" line per record.
func encodeStore(kv map[string][]byte) string {
	var out strings.Builder
	for _, key := range slices.Sorted(maps.Keys(kv)) {
		fmt.Fprintf(&out, "%s %s\n", key, kv[key])
	}
	return out.String()
}

// decodeStore reverses encodeStore.
func decodeStore(text string) map[string][]byte {
	kv := make(map[string][]byte)
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if known := slices.ContainsFunc(recovery.Prefixes(), func(p string) bool { return strings.HasPrefix(key, p) }); known && len(kv) < maxRecords {
			kv[key] = []byte(value)
		}
	}
	return kv
}

// seedStores returns Consul's contents at several points in the life of a busy cluster.
func seedStores(f *testing.F) (texts []string) {
	w := warmWorld(f, 77, 3, 2)
	capture := func() { texts = append(texts, encodeStore(w.kv)) }
	w.submit(checkpointedSpec("background", 16, 8))
	capture() // a gang is launching
	w.send(msg.TokenRequest{Record: tokenOf(3, auth.Token{Role: auth.Tenant, Tenant: "a"}), Reply: 901})
	w.send(msg.WindowRequest{Window: gang.Window{Name: "w", From: gang.Millis(w.now.Add(time.Hour)), Until: gang.Millis(w.now.Add(2 * time.Hour)), Nodes: []string{"node-2"}}, Reply: 902})
	low, _ := w.startPreemption()
	capture() // one gang is being preempted for another
	w.until(2, "success", func() bool { return w.state(low) == gang.Succeeded })
	id, keepers := w.startGang(2, simSpec(8, 8))
	w.send(msg.KeeperError{Keeper: keepers[0].id(), Run: msg.Run{Gang: id, Attempt: 1}, Class: msg.ClassCorrupt, Retryable: true, Message: "step 2"})
	capture() // a GPU is quarantined
	return texts
}

// jsonValue matches a string, number or boolean in a record, and oddValues holds its replacements. Byte-level fuzzing
// alone rarely produces valid JSON.
var (
	jsonValue = regexp.MustCompile(`[:\[,]("[^"]*"|-?[0-9.]+|true|false)`)
	oddValues = []string{"-1", "0", "1", "63", "1000", "9223372036854775807", "-9223372036854775808", `""`, `"x"`, "[]", "null"}
)

// mutateValue replaces one JSON value with an odd one. It returns the text unchanged if place is 0.
func mutateValue(text string, place, what uint16) string {
	values := jsonValue.FindAllStringSubmatchIndex(text, -1)
	if place == 0 || len(values) == 0 {
		return text
	}
	at := values[int(place)%len(values)]
	return text[:at[2]] + oddValues[int(what)%len(oddValues)] + text[at[3]:]
}

// A new leader takes over whatever Consul holds: it skips corrupt records, keeps the others consistent, and accepts gangs.
func FuzzTakeOver(f *testing.F) {
	for _, text := range seedStores(f) {
		if damages, err := recovery.Damages(recordsOf(decodeStore(text))); err != nil || len(damages) > 0 {
			f.Fatalf("%v, %v in\n%s", err, damages, text)
		}
		f.Add(text, uint16(0), uint16(0))
		f.Add(text, uint16(1), uint16(1))
	}
	f.Fuzz(func(t *testing.T, text string, place, what uint16) {
		kv := decodeStore(mutateValue(text, place, what))
		found, err := recovery.Reconcile(recordsOf(kv), time.Time{})
		if err != nil {
			if !errors.Is(err, gang.ErrNewerSchema) {
				t.Fatalf("the failover fails with %v", err)
			}
			return
		}
		s := &successor{t: t, kv: kv, now: time.Unix(1_800_000_100, 0), damaged: make(map[string]bool)}
		for _, d := range found.Damages {
			s.damaged[d.Key] = true
		}
		s.write(found.Repairs)
		s.takeOver(found.Restored)
	})
}

func recordsOf(kv map[string][]byte) []recovery.KV {
	var all []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(kv)) {
		all = append(all, recovery.KV{Key: key, Value: kv[key]})
	}
	return all
}

// successor is a core that takes over a cluster of two nodes, one known and one new.
type successor struct {
	t       *testing.T
	now     time.Time
	core    *Core
	kv      map[string][]byte
	damaged map[string]bool // keys of the records that were skipped as corrupt
	answer  msg.Answer
}

func (s *successor) write(b gang.Batch) {
	for _, c := range b {
		s.kv[c.Key] = c.Value
		if c.Value == nil {
			delete(s.kv, c.Key)
		}
		delete(s.damaged, c.Key)
	}
}

func (s *successor) send(in msg.Input) {
	s.now = s.now.Add(time.Millisecond)
	out := s.core.Step(s.now, in)
	for _, b := range out.Batches {
		s.write(b)
	}
	for _, a := range out.Actions {
		if a, is := a.(msg.Answer); is {
			s.answer = a
		}
	}
}

func (s *successor) takeOver(found msg.Restored) {
	s.core = NewCore(Config{
		Rules: worldRules, Fence: gang.Fence{Epoch: 1, Index: 1 << 40}, ReadyTimeout: 20 * time.Second, Lease: simLease, MaxQueue: 1000, MaxFinished: 1000, LaneIdle: 10 * time.Second,
	})
	s.send(found)
	s.send(msg.TemplateSeen{Name: "ddim", Version: 1})
	var views []msg.NodeView
	for _, id := range []string{"node-0", "node-9"} {
		v := msg.NodeView{ID: id, Ready: true, Eligible: true, Domains: []string{"l0"}, Devices: make(map[string]msg.GPUView)}
		for i := range 8 {
			g := msg.GPUView{UUID: fmt.Sprintf("GPU-%s-%d", id[5:], i), Index: i, Model: "H100-80GB", MemoryMiB: 81559, Healthy: true}
			v.Devices[g.UUID] = g
		}
		views = append(views, v)
	}
	s.send(msg.NodesListed{Nodes: views})
	s.send(msg.LaneJobsListed{})
	for _, v := range views {
		var gpus []msg.GPUView
		for _, u := range step.SortedKeys(v.Devices) {
			gpus = append(gpus, v.Devices[u])
		}
		s.send(msg.Inventory{GPUs: gpus})
		s.send(msg.DriverUp{UUIDs: step.SortedKeys(v.Devices)})
	}
	for range 3 {
		s.now = s.now.Add(nodeReportTimeout)
		s.send(msg.Tick{})
	}
	s.send(msg.SubmitRequest{Specs: []gang.Spec{simSpec(8, 8)}, Templates: map[string]msg.Template{"ddim": {Version: 1}}})
	if s.answer.Err != nil {
		s.t.Fatalf("no gang is accepted: %v", s.answer.Err)
	}
	if err := s.core.Cluster().Check(); err != nil {
		s.t.Fatal(err)
	}
	damages, err := recovery.Damages(recordsOf(s.kv))
	for _, d := range damages {
		if !s.damaged[d.Key] {
			s.t.Errorf("this leader left the record %s damaged: %v", d.Key, d.Err)
		}
	}
	if err != nil {
		s.t.Error(err)
	}
}
