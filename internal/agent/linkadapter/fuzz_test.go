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
	hosts       = 3
	gpusPerHost = 4
	// maxRecordBytes is the largest acceptable record of a two-member gang, or of its lanes, in bytes.
	maxRecordBytes = 16 << 10
)

// testCluster is a coordinator core with three nodes, two of which run a gang. All node input reaches the core as
// link messages.
type testCluster struct {
	t    testing.TB
	now  time.Time
	core *coordinator.Core
	kv   map[string][]byte
	id   gang.ID
	// keepers holds the gang's keepers, by member.
	keepers []link.Keeper
	// runs holds the run orders that the keepers were sent.
	runs   []*linkpb.Run
	answer msg.Answer
	// allowFaults is set once a host has sent an arbitrary GPU inventory, for which the core may report a fault.
	allowFaults bool
}

// inputImage is the gang's input file.
var inputImage = gang.Artifact{Key: "inputs/" + strings.Repeat("ab", 32), SHA256: strings.Repeat("ab", 32), Bytes: 7}

func newTestCluster(t testing.TB) *testCluster {
	tc := &testCluster{t: t, now: time.Unix(1_800_000_000, 0), kv: make(map[string][]byte)}
	tc.lead(msg.Restored{}, 1)
	tc.step(msg.SubmitRequest{
		Specs: []gang.Spec{{Name: "sea", Template: "ddim", Tenant: "default", Tier: "production", GPUs: 4, GPUsPerNode: 2, InfraRetries: 3,
			Checkpoint: &gang.Checkpoint{Every: time.Second}, Inputs: map[string]gang.Artifact{"image": inputImage}}},
		Templates: map[string]msg.Template{"ddim": {Version: 1}},
	})
	if tc.answer.Err != nil || len(tc.keepers) != 2 {
		t.Fatalf("the gang is not placed on two nodes: %v, %v", tc.answer.Err, tc.keepers)
	}
	tc.id = tc.answer.Statuses[0].ID
	for _, k := range tc.keepers {
		tc.step(msg.LaneOpened{Lane: k.Lane, Version: 1})
		tc.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Admit{Admit: &linkpb.Admit{
			Lane: string(k.Lane), Allocation: k.Allocation, Address: "10.0.0.1", State: linkpb.LaneState_LANE_STATE_NEW}}})
		tc.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{}}})
	}
	for _, k := range tc.keepers {
		tc.report(k, &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Accepted{Accepted: &linkpb.RunAccepted{Gang: string(tc.id), Attempt: 1, MasterPort: 20000}}})
	}
	if s := tc.state(); s != gang.Running {
		t.Fatalf("gang state = %s, want running", s)
	}
	return tc
}

func (tc *testCluster) state() gang.State {
	r, err := gang.DecodeRecord(gang.RecordKey(tc.id), tc.kv[gang.RecordKey(tc.id)])
	if err != nil {
		tc.t.Fatal(err)
	}
	return r.State
}

// lead starts a term, in which all hosts report their GPUs.
func (tc *testCluster) lead(found msg.Restored, index uint64) {
	tc.core = coordinator.NewCore(coordinator.Config{
		Rules: scheduler.Config{Levels: []string{"leaf"}, Tiers: []scheduler.Tier{{Name: "production", Priority: 200}}, HalfLife: time.Hour},
		Fence: gang.Fence{Epoch: 1, Index: index}, ReadyTimeout: time.Minute, Lease: 15 * time.Second, MaxQueue: 10, MaxFinished: 10, LaneIdle: time.Minute,
	})
	tc.step(found)
	tc.step(msg.TemplateSeen{Name: "ddim", Version: 1})
	var nodes []msg.NodeView
	for n := range hosts {
		devices := make(map[string]msg.GPUView)
		for _, g := range inventory(gpusOf(n)).GPUs {
			devices[g.UUID] = g
		}
		nodes = append(nodes, msg.NodeView{ID: fmt.Sprintf("node-%d", n), Ready: true, Eligible: true, Domains: []string{"l0"}, Devices: devices})
	}
	tc.step(msg.NodesListed{Nodes: nodes})
	for n := range hosts {
		tc.observe(link.Inventory{GPUs: gpusOf(n)})
		tc.observe(link.DriverHello{Hello: helloOf(n), At: tc.now})
	}
}

func gpusOf(host int) []*linkpb.Gpu {
	gpus := make([]*linkpb.Gpu, gpusPerHost)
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

func (tc *testCluster) observe(e link.Event) {
	if in := Input(e); in != nil {
		tc.step(in)
	}
}

func (tc *testCluster) report(from link.Keeper, r *linkpb.KeeperReport) {
	tc.observe(link.KeeperReported{Keeper: from, Report: r})
}

// step passes an input to the core, and checks the resulting writes and actions.
func (tc *testCluster) step(in msg.Input) {
	tc.now = tc.now.Add(time.Millisecond)
	out := tc.core.Step(tc.now, in)
	for _, batch := range out.Batches {
		for _, c := range batch {
			if len(c.Value) > maxRecordBytes {
				tc.t.Fatalf("after a %T the record %s has %d bytes", in, c.Key, len(c.Value))
			}
			tc.kv[c.Key] = c.Value
			if c.Value == nil {
				delete(tc.kv, c.Key)
			}
		}
	}
	for _, a := range out.Actions {
		switch a := a.(type) {
		case msg.OpenLane:
			tc.keepers = append(tc.keepers, link.Keeper{Lane: a.Lane, Allocation: "alloc-" + string(a.Lane)})
		case msg.Answer:
			tc.answer = a
		case msg.Fault:
			if !tc.allowFaults {
				tc.t.Fatalf("after a %T: %v", in, a.Err)
			}
		}
		if to, order := Order(a, "file:///blobs"); order != nil && to.Lane == "" {
			tc.t.Fatalf("the order for %T has no recipient", a)
		} else if run := order.GetRun(); run != nil {
			tc.runs = append(tc.runs, run)
		}
	}
}

// records returns the records as a new leader would read them.
func (tc *testCluster) records() []recovery.KV {
	var all []recovery.KV
	for _, key := range slices.Sorted(maps.Keys(tc.kv)) {
		if key != gang.EpochKey {
			all = append(all, recovery.KV{Key: key, Value: tc.kv[key]})
		}
	}
	return all
}

// encodeStream concatenates the encodings of messages. Each message must have exactly one field set, such as a oneof,
// so that splitStream can separate them again.
func encodeStream[M proto.Message](t testing.TB, all ...M) []byte {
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

// maxMessages limits the messages in one stream.
const maxMessages = 50

// splitStream calls visit for each message in the output of encodeStream.
func splitStream(text []byte, visit func(one []byte)) {
	for range maxMessages {
		_, _, size := protowire.ConsumeField(text)
		if size <= 0 {
			return
		}
		visit(text[:size])
		text = text[size:]
	}
}

// oversized is longer than any text that a node may add to a record.
var oversized = strings.Repeat("x", 2*maxRecordBytes)

// sampleReports returns named sequences of reports from a keeper that runs the gang. They cover the kinds of report,
// and out-of-range values.
func sampleReports(tc *testCluster) map[string][]*linkpb.KeeperReport {
	id := string(tc.id)
	sum := strings.Repeat("ab", 32)
	video := &linkpb.Artifact{Key: gang.ResultPrefix(tc.id) + sum + ".mp4", Sha256: sum, Bytes: 7, ContentType: "video/mp4"}
	if artifact(id, video) == nil {
		tc.t.Fatalf("%s is not accepted as a result of gang %s", video.Key, id)
	}
	step := func(rank, i uint32) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: &linkpb.Step{Gang: id, Attempt: 1, Rank: rank, I: i, N: 20, Millis: 100, Crc: i, Finite: true,
			Past: []*linkpb.PastStep{{I: i - 1, Millis: 100, Crc: i - 1, Finite: true}}}}}
	}
	multiRank := step(0, 6)
	multiRank.GetStep().Others = []*linkpb.RankStep{{Rank: 1, I: 6, Crc: 6, Finite: true}, {Rank: 3, I: math.MaxUint32, Millis: math.NaN()}, {Rank: 1, I: 7}, {}}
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
	closes := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Closed{Closed: &linkpb.LaneClosed{Reason: oversized, StoppedByNomad: true}}}
	warns := &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Warning{Warning: &linkpb.RunnerWarning{Gang: id, Attempt: 1, Suspect: 3, Class: oversized, Message: oversized}}}
	result := func(a, thumbnail *linkpb.Artifact) *linkpb.KeeperReport {
		return &linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{Result: &linkpb.Result{Gang: id, Attempt: 1, Artifact: a, Thumbnail: thumbnail}}}
	}
	return map[string][]*linkpb.KeeperReport{
		"works": {
			{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{Gang: id, Attempt: 1, Stage: "denoise"}}},
			step(0, 2), step(1, 2), step(2, 2), step(3, 2), step(0, 5), multiRank,
			{Report: &linkpb.KeeperReport_Saved{Saved: &linkpb.ShardsSaved{Gang: id, Attempt: 1, Step: 6, Shards: []*linkpb.Shard{{Rank: 1, Key: "k", Sha256: sum, Bytes: 7}}}}},
			{Report: &linkpb.KeeperReport_Committed{Committed: &linkpb.CheckpointCommitted{Gang: id, Attempt: 1, Step: 6}}},
			{Report: &linkpb.KeeperReport_Missed{Missed: &linkpb.SaveMissed{Gang: id, Attempt: 1, Done: 9}}},
			{Report: &linkpb.KeeperReport_Clocks{Clocks: &linkpb.Clocks{GpuUuid: "GPU-0-0", Reasons: []string{"heat"}}}},
			result(video, nil), ended(linkpb.Outcome_OUTCOME_SUCCEEDED, ""),
		},
		"fails":                   {step(0, 2), exits, fails(msg.ClassPeerLost, "rank 0 is gone", nil), ended(linkpb.Outcome_OUTCOME_RANK_LOST, "killed"), closes},
		"computes a wrong result": {step(0, 2), warns, fails(msg.ClassDisputed, "step 2", proto.Uint32(3))},
		"is stopped": {
			{Report: &linkpb.KeeperReport_Refused{Refused: &linkpb.OrderRefused{Gang: id, Attempt: 1, Reason: "no"}}},
			ended(linkpb.Outcome_OUTCOME_TASK_STOPPED, oversized), closes,
		},
		"reconnects": {{Report: &linkpb.KeeperReport_Admit{Admit: &linkpb.Admit{State: linkpb.LaneState_LANE_STATE_BUSY, Gang: id, Attempt: 1, Address: oversized, Fence: &linkpb.Fence{Epoch: 1, Index: 1}}}}},
		"sends oversized values": {
			{Report: &linkpb.KeeperReport_Stage{Stage: &linkpb.Stage{Gang: id, Attempt: 1, Stage: oversized}}},
			odd(0), odd(1), odd(3),
			result(&linkpb.Artifact{Key: video.Key, Sha256: sum, Bytes: 7, ContentType: oversized}, nil),
			result(video, &linkpb.Artifact{Key: video.Key, Sha256: sum, ContentType: oversized}),
			fails(oversized, oversized, nil), ended(linkpb.Outcome_OUTCOME_STORE_FAILED, oversized),
		},
	}
}

// No message from a node may produce a record that is too large to write, a record that the next leader considers
// corrupt, or a status that cannot be encoded.
func FuzzLink(f *testing.F) {
	device, err := proto.Marshal(&linkpb.DeviceReport{Gpus: gpusOf(0), Protocol: 1})
	if err != nil {
		f.Fatal(err)
	}
	invalid := gpusOf(1)
	invalid[0].Healthy = false
	invalid[0].Failed = true
	invalid[0].Reason = oversized
	invalid[1].Index = math.MaxUint32
	invalid[2].MemoryMib = math.MaxUint64
	invalid[3].NvlinkIsland = math.MaxUint32
	odd, err := proto.Marshal(&linkpb.DeviceReport{Gpus: invalid})
	if err != nil {
		f.Fatal(err)
	}
	reclaimed := helloOf(0)
	reclaimed.Spot = true
	reclaimed.Notice = &linkpb.SpotNotice{LeftMillis: math.MaxUint64, Reason: oversized}
	reclaimed.ClockMillis = math.MinInt64
	driver := encodeStream(f, &linkpb.NodeReport{Hello: reclaimed})
	for _, reports := range sampleReports(newTestCluster(f)) {
		f.Add(encodeStream(f, reports...), []byte(nil), []byte(nil))
		f.Add(encodeStream(f, reports...), driver, odd)
	}
	f.Add([]byte(nil), driver, device)
	f.Fuzz(func(t *testing.T, keeper, driver, device []byte) {
		tc := newTestCluster(t)
		splitStream(keeper, func(one []byte) {
			r := new(linkpb.KeeperReport)
			if proto.Unmarshal(one, r) == nil && r.GetBeat() == nil {
				tc.report(tc.keepers[0], r)
			}
		})
		splitStream(driver, func(one []byte) {
			r := new(linkpb.NodeReport)
			if proto.Unmarshal(one, r) == nil && r.GetHello() != nil {
				tc.observe(link.DriverHello{Hello: r.GetHello(), At: tc.now})
			}
		})
		var gpus linkpb.DeviceReport
		if proto.Unmarshal(device, &gpus) == nil && len(device) > 0 {
			tc.allowFaults = true
			tc.observe(link.Inventory{GPUs: gpus.Gpus})
		}
		tc.checkInvariants()
	})
}

// checkInvariants checks the core's state, and that another leader can take over.
func (tc *testCluster) checkInvariants() {
	for range 3 {
		tc.now = tc.now.Add(time.Second)
		tc.step(msg.Tick{})
	}
	if err := tc.core.Cluster().Check(); err != nil {
		tc.t.Fatal(err)
	}
	records := tc.records()
	tc.step(msg.CancelRequest{ID: tc.id})
	if _, err := json.Marshal(tc.answer.Statuses); err != nil || len(tc.answer.Statuses) != 1 {
		tc.t.Fatalf("the gang's status is missing, or cannot be encoded: %v", err)
	}
	damages, err := recovery.Damages(records)
	if err != nil || len(damages) > 0 {
		tc.t.Fatalf("the next leader finds the records damaged: %v, %v", damages, err)
	}
	found, _, err := recovery.Inherit(records, time.Now())
	if err != nil {
		tc.t.Fatal(err)
	}
	tc.lead(found, 2)
	if err := tc.core.Cluster().Check(); err != nil {
		tc.t.Fatal(err)
	}
}
