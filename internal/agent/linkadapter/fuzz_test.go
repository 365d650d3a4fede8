package linkadapter

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/recovery"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/scheduler"
)

const (
	hosts   = 3
	perHost = 4
	// maxRecord bounds the records of a gang of two members, and of its lanes, in bytes.
	maxRecord = 16 << 10
)

// town is a core with three nodes, on two of which a gang runs. All that nodes say comes to
// it as the link has it.
type town struct {
	t    testing.TB
	now  time.Time
	core *coordinator.Core
	kv   map[string][]byte
	id   gang.ID
	// keepers are those of the gang, by member.
	keepers []link.Keeper
	// runs are the orders to run that they were given.
	runs   []*linkpb.Run
	answer msg.Answer
	// spoilt: a host has told of GPUs that cannot be, which is a fault that the core reports.
	spoilt bool
}

// picture is what the gang is given.
var picture = gang.Artifact{Key: "inputs/" + strings.Repeat("ab", 32), SHA256: strings.Repeat("ab", 32), Bytes: 7}

func newTown(t testing.TB) *town {
	w := &town{t: t, now: time.Unix(1_800_000_000, 0), kv: make(map[string][]byte)}
	w.lead(msg.Restored{}, 1)
	w.tell(msg.SubmitRequest{
		Specs: []gang.Spec{{Name: "sea", Template: "ddim", Tenant: "default", Tier: "production", GPUs: 4, GPUsPerNode: 2, InfraRetries: 3,
			Checkpoint: &gang.Checkpoint{Every: time.Second}, Inputs: map[string]gang.Artifact{"image": picture}}},
		Templates: map[string]msg.Template{"ddim": {Version: 1}},
	})
	if w.answer.Err != nil || len(w.keepers) != 2 {
		t.Fatalf("the gang is not placed on two nodes: %v, %v", w.answer.Err, w.keepers)
	}
	w.id = w.answer.Statuses[0].ID
	for _, k := range w.keepers {
		w.tell(msg.LaneOpened{Lane: k.Lane, Version: 1})
		w.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: &linkpb.Admit{
			Lane: string(k.Lane), Allocation: k.Allocation, Address: "10.0.0.1", State: linkpb.LaneState_LANE_STATE_NEW}}})
		w.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{}}})
	}
	for _, k := range w.keepers {
		w.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Accepted{Accepted: &linkpb.RunAccepted{Gang: string(w.id), Attempt: 1, MasterPort: 20000}}})
	}
	if s := w.state(); s != gang.Running {
		t.Fatalf("the gang is %s", s)
	}
	return w
}

func (w *town) state() gang.State {
	r, err := gang.DecodeRecord(gang.RecordKey(w.id), w.kv[gang.RecordKey(w.id)])
	if err != nil {
		w.t.Fatal(err)
	}
	return r.State
}

// lead begins a term, in which all hosts say what they have.
func (w *town) lead(found msg.Restored, index uint64) {
	w.core = coordinator.NewCore(coordinator.Config{
		Rules: scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}, HalfLife: time.Hour},
		Fence: gang.Fence{Epoch: 1, Index: index}, ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: 10, MaxFinished: 10, LaneIdle: time.Minute,
	})
	w.tell(found)
	w.tell(msg.TemplateSeen{Name: "ddim", Version: 1})
	var nodes []msg.NodeView
	for n := range hosts {
		devices := make(map[string]msg.GPUView)
		for _, g := range inventory(gpusOf(n)).GPUs {
			devices[g.UUID] = g
		}
		nodes = append(nodes, msg.NodeView{ID: fmt.Sprintf("node-%d", n), Ready: true, Eligible: true, Domains: []string{"l0"}, Devices: devices})
	}
	w.tell(msg.NodesListed{Nodes: nodes})
	for n := range hosts {
		w.hear(link.Inventory{GPUs: gpusOf(n)})
		w.hear(link.DriverHello{Hello: helloOf(n), At: w.now})
	}
}

func gpusOf(host int) []*linkpb.Gpu {
	gpus := make([]*linkpb.Gpu, perHost)
	for i := range gpus {
		gpus[i] = &linkpb.Gpu{Uuid: fmt.Sprintf("GPU-%d-%d", host, i), Index: uint32(i), Model: "H100-80GB", MemoryMib: 81559, Healthy: true}
	}
	return gpus
}

func helloOf(host int) *linkpb.NodeHello {
	hello := &linkpb.NodeHello{Protocol: link.Protocol, PluginVersion: "1.0", BeatMillis: 250}
	for _, g := range gpusOf(host) {
		hello.GpuUuids = append(hello.GpuUuids, g.Uuid)
	}
	return hello
}

func (w *town) hear(e link.Event) {
	if in := Input(e); in != nil {
		w.tell(in)
	}
}

func (w *town) report(from link.Keeper, r *linkpb.KeeperReport) {
	w.hear(link.KeeperReported{Keeper: from, Report: r})
}

// tell steps the core, and checks what it wants written and done.
func (w *town) tell(in msg.Input) {
	w.now = w.now.Add(time.Millisecond)
	out := w.core.Step(w.now, in)
	for _, batch := range out.Batches {
		for _, c := range batch {
			if len(c.Value) > maxRecord {
				w.t.Fatalf("after a %T the record %s has %d bytes", in, c.Key, len(c.Value))
			}
			w.kv[c.Key] = c.Value
			if c.Value == nil {
				delete(w.kv, c.Key)
			}
		}
	}
	for _, a := range out.Actions {
		switch a := a.(type) {
		case msg.OpenLane:
			w.keepers = append(w.keepers, link.Keeper{Lane: a.Lane, Allocation: "alloc-" + string(a.Lane)})
		case msg.Answer:
			w.answer = a
		case msg.Fault:
			if !w.spoilt {
				w.t.Fatalf("after a %T: %v", in, a.Err)
			}
		}
		if to, order := Order(a, "file:///blobs"); order != nil && to.Lane == "" {
			w.t.Fatalf("%T is for nobody", a)
		} else if run := order.GetRun(); run != nil {
			w.runs = append(w.runs, run)
		}
	}
}

// records are as a take-over reads them.
func (w *town) records() []recovery.KV {
	var all []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(w.kv)) {
		if key != gang.EpochKey {
			all = append(all, recovery.KV{Key: key, Value: w.kv[key]})
		}
	}
	return all
}

// words is a stream of messages of one type as bytes: each is one field of the oneof that
// they are, so that one after the other they can be told apart again.
func words[M proto.Message](t testing.TB, all ...M) []byte {
	var out []byte
	for _, m := range all {
		text, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, text...)
	}
	return out
}

// maxWords bounds the messages of one stream.
const maxWords = 50

// each takes them apart.
func each(text []byte, take func(one []byte)) {
	for range maxWords {
		_, _, size := protowire.ConsumeField(text)
		if size <= 0 {
			return
		}
		take(text[:size])
		text = text[size:]
	}
}

// long is more than any word of a node may add to a record.
var long = strings.Repeat("x", 2*maxRecord)

// said are reports of a keeper whose lane runs a gang: all that there are, and what is out of
// all bounds.
func said(w *town) map[string][]*linkpb.KeeperReport {
	id := string(w.id)
	sum := strings.Repeat("ab", 32)
	video := &linkpb.Artifact{Key: gang.ResultPrefix(w.id) + sum + ".mp4", Sha256: sum, Bytes: 7, ContentType: "video/mp4"}
	if artifact(id, video) == nil {
		w.t.Fatalf("%s is no result of gang %s", video.Key, id)
	}
	step := func(rank, i uint32) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{Gang: id, Attempt: 1, Rank: rank, I: i, N: 20, Millis: 100, Crc: i, Finite: true,
			Past: []*linkpb.PastStep{{I: i - 1, Millis: 100, Crc: i - 1, Finite: true}}}}}
	}
	abreast := step(0, 6)
	abreast.GetStep().Others = []*linkpb.RankStep{{Rank: 1, I: 6, Crc: 6, Finite: true}, {Rank: 3, I: math.MaxUint32, Millis: math.NaN()}, {Rank: 1, I: 7}, {}}
	odd := func(rank uint32) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{Gang: id, Attempt: 1, Rank: rank, I: math.MaxUint32 - 1, N: math.MaxUint32, Millis: math.NaN()}}}
	}
	ended := func(how linkpb.Outcome, why string) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ended{Ended: &linkpb.Ended{Gang: id, Attempt: 1, Outcome: how, Message: why}}}
	}
	fails := func(class, why string, culprit *uint32) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Error{Error: &linkpb.RunnerError{Gang: id, Attempt: 1, Rank: 1, Class: class, Retryable: true, Message: why, Culprit: culprit, GoodStep: 1}}}
	}
	exits := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_RankExit{RankExit: &linkpb.RankExit{Gang: id, Attempt: 1, Rank: 1, Signal: 9}}}
	closes := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Closed{Closed: &linkpb.LaneClosed{Reason: long, StoppedByNomad: true}}}
	warns := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Warning{Warning: &linkpb.RunnerWarning{Gang: id, Attempt: 1, Suspect: 3, Class: long, Message: long}}}
	result := func(a, thumbnail *linkpb.Artifact) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{Result: &linkpb.Result{Gang: id, Attempt: 1, Artifact: a, Thumbnail: thumbnail}}}
	}
	return map[string][]*linkpb.KeeperReport{
		"works": {
			{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{Gang: id, Attempt: 1, Stage: "denoise"}}},
			step(0, 2), step(1, 2), step(2, 2), step(3, 2), step(0, 5), abreast,
			{Report: &linkpb.KeeperReport_Saved{Saved: &linkpb.ShardsSaved{Gang: id, Attempt: 1, Step: 6, Shards: []*linkpb.Shard{{Rank: 1, Key: "k", Sha256: sum, Bytes: 7}}}}},
			{Report: &linkpb.KeeperReport_Committed{Committed: &linkpb.CheckpointCommitted{Gang: id, Attempt: 1, Step: 6}}},
			{Report: &linkpb.KeeperReport_Missed{Missed: &linkpb.SaveMissed{Gang: id, Attempt: 1, Done: 9}}},
			{Report: &linkpb.KeeperReport_Clocks{Clocks: &linkpb.Clocks{GpuUuid: "GPU-0-0", Reasons: []string{"heat"}}}},
			result(video, nil), ended(linkpb.Outcome_OUTCOME_SUCCEEDED, ""),
		},
		"fails":    {step(0, 2), exits, fails(msg.ClassPeerLost, "rank 0 is gone", nil), ended(linkpb.Outcome_OUTCOME_RANK_LOST, "killed"), closes},
		"is wrong": {step(0, 2), warns, fails(msg.ClassDisputed, "step 2", proto.Uint32(3))},
		"is stopped": {
			{Report: &linkpb.KeeperReport_Refused{Refused: &linkpb.OrderRefused{Gang: id, Attempt: 1, Reason: "no"}}},
			ended(linkpb.Outcome_OUTCOME_TASK_STOPPED, long), closes,
		},
		"comes back": {{Report: &linkpb.KeeperReport_Admit{Admit: &linkpb.Admit{State: linkpb.LaneState_LANE_STATE_BUSY, Gang: id, Attempt: 1, Address: long, Fence: &linkpb.Fence{Epoch: 1, Index: 1}}}}},
		"has no measure": {
			{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{Gang: id, Attempt: 1, Stage: long}}},
			odd(0), odd(1), odd(3),
			result(&linkpb.Artifact{Key: video.Key, Sha256: sum, Bytes: 7, ContentType: long}, nil),
			result(video, &linkpb.Artifact{Key: video.Key, Sha256: sum, ContentType: long}),
			fails(long, long, nil), ended(linkpb.Outcome_OUTCOME_STORE_FAILED, long),
		},
	}
}

// Whatever a node says, gangd goes on: no word of it makes a record that cannot be written, or
// that the next leader sets aside, nor a status that cannot be shown.
func FuzzLink(f *testing.F) {
	device, err := proto.Marshal(&linkpb.DeviceReport{Gpus: gpusOf(0), Protocol: 1})
	if err != nil {
		f.Fatal(err)
	}
	ill := gpusOf(1)
	ill[0].Healthy = false
	ill[0].Failed = true
	ill[0].Reason = long
	ill[1].Index = math.MaxUint32
	ill[2].MemoryMib = math.MaxUint64
	ill[3].NvlinkIsland = math.MaxUint32
	odd, err := proto.Marshal(&linkpb.DeviceReport{Gpus: ill})
	if err != nil {
		f.Fatal(err)
	}
	leaves := helloOf(0)
	leaves.Spot = true
	leaves.Notice = &linkpb.SpotNotice{LeftMillis: math.MaxUint64, Reason: long}
	leaves.ClockMillis = math.MinInt64
	driver := words(f, &linkpb.NodeReport{Hello: leaves})
	for _, reports := range said(newTown(f)) {
		f.Add(words(f, reports...), []byte(nil), []byte(nil))
		f.Add(words(f, reports...), driver, odd)
	}
	f.Add([]byte(nil), driver, device)
	f.Fuzz(func(t *testing.T, keeper, driver, device []byte) {
		w := newTown(t)
		each(keeper, func(one []byte) {
			r := new(linkpb.KeeperReport)
			if proto.Unmarshal(one, r) == nil && r.GetBeat() == nil {
				w.report(w.keepers[0], r)
			}
		})
		each(driver, func(one []byte) {
			r := new(linkpb.NodeReport)
			if proto.Unmarshal(one, r) == nil && r.GetHello() != nil {
				w.hear(link.DriverHello{Hello: r.GetHello(), At: w.now})
			}
		})
		var gpus linkpb.DeviceReport
		if proto.Unmarshal(device, &gpus) == nil && len(device) > 0 {
			w.spoilt = true
			w.hear(link.Inventory{GPUs: gpus.Gpus})
		}
		w.goesOn()
	})
}

// goesOn checks the core's state after what was said, and that another leader can take over.
func (w *town) goesOn() {
	for range 3 {
		w.now = w.now.Add(time.Second)
		w.tell(msg.Tick{})
	}
	if err := w.core.Cluster().Check(); err != nil {
		w.t.Fatal(err)
	}
	records := w.records()
	w.tell(msg.CancelRequest{ID: w.id})
	if _, err := json.Marshal(w.answer.Statuses); err != nil || len(w.answer.Statuses) != 1 {
		w.t.Fatalf("the gang cannot be shown: %v", err)
	}
	damages, err := recovery.Damages(records)
	if err != nil || len(damages) > 0 {
		w.t.Fatalf("the next leader finds the records damaged: %v, %v", damages, err)
	}
	found, _, err := recovery.Inherit(records, time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	w.lead(found, 2)
	if err := w.core.Cluster().Check(); err != nil {
		w.t.Fatal(err)
	}
}
