package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/gangd/gangd/internal/agent/linkadapter"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/retry"
)

// simNode is a simulated node with 8 GPUs. Its plugins and keepers use the real link, as real ones do, but run no processes.
type simNode struct {
	id, leaf string
	gpus     []*linkpb.Gpu
	link     link.ClientConfig
	relay    *link.Relay
	work     videoWork
}

// videoWork is what nodes render and how they decode it. With the zero value, they write one byte and decode nothing.
type videoWork struct {
	file, sha256 string // the file is on the blob store's file system
	bytes        int64
	decoders     uint32
	decode       link.DecodeFunc
}

// store writes a run's result. If it fails, the gang never succeeds, which fails the test.
func (w videoWork) store(run *linkpb.Run) *linkpb.Artifact {
	sum := cmp.Or(w.sha256, strings.Repeat("0", 64))
	key := gang.ResultPrefix(gang.ID(run.Gang)) + sum + ".mp4"
	store, _, _ := strings.Cut(run.BlobUrl, "#")
	file := filepath.Join(strings.TrimPrefix(store, "file://"), key)
	_ = os.MkdirAll(filepath.Dir(file), 0o700)
	if w.file == "" {
		_ = os.WriteFile(file, []byte{0}, 0o600)
	} else {
		_ = os.Link(w.file, file)
	}
	return &linkpb.Artifact{Key: key, Sha256: sum, Bytes: max(1, w.bytes), ContentType: "video/mp4"}
}

// scarceModel is the GPU model of the first node only, so gangs that request it have to queue.
const scarceModel = "H200-141GB"

// newSimNode returns the ith node. It scatters the IDs, as Nomad does. With a common prefix, every placement would
// wake all clients that have no allocation.
func newSimNode(i int, addresses []string) *simNode {
	n := &simNode{
		id: fmt.Sprintf("%08x-0000-4000-8000-000000000000", crc32.ChecksumIEEE(fmt.Append(nil, i))), leaf: fmt.Sprint("l", i/16),
		link: link.ClientConfig{Resolver: link.Static(addresses), Log: hclog.NewNullLogger()},
	}
	n.relay = link.NewRelay()
	n.link.DialRelay = func() (net.Conn, error) {
		keeper, driver := net.Pipe()
		go n.relay.ServeKeeper(driver)
		return keeper, nil
	}
	model := "H100-80GB"
	if i == 0 {
		model = scarceModel
	}
	for g := range 8 {
		n.gpus = append(n.gpus, &linkpb.Gpu{Uuid: fmt.Sprintf("GPU-%08x-%d", i, g), Index: uint32(g), Model: model, MemoryMib: 81559, Healthy: true})
	}
	return n
}

// view returns the node as Nomad would report it.
func (n *simNode) view() msg.NodeView {
	v := msg.NodeView{ID: n.id, Name: "sim-" + n.id[:8], Ready: true, Eligible: true, Domains: []string{"dc1", "s0", n.leaf}, Devices: make(map[string]msg.GPUView)}
	for _, g := range linkadapter.Input(link.Inventory{GPUs: n.gpus}).(msg.Inventory).GPUs {
		v.Devices[g.UUID] = g
	}
	return v
}

func (n *simNode) hello() *linkpb.NodeHello {
	hello := &linkpb.NodeHello{Protocol: link.Protocol, Host: n.id, BootId: "boot", BeatMillis: uint32(link.HeartbeatInterval.Milliseconds()), Decoders: n.work.decoders}
	for _, g := range n.gpus {
		hello.GpuUuids = append(hello.GpuUuids, g.Uuid)
	}
	return hello
}

// run maintains the streams of both plugins until ctx ends.
func (n *simNode) run(ctx context.Context) {
	inventory := make(chan []*linkpb.Gpu, 1)
	inventory <- n.gpus
	go link.RunDevice(ctx, n.link, inventory)
	samples := make(chan *linkpb.GpuSamples)
	go n.sample(ctx, samples)
	_ = link.RunNode(ctx, n.link, link.HeartbeatInterval, link.Node{ // ends with ctx
		Hello: n.hello, Samples: samples, Decode: n.work.decode, Relay: n.relay,
	})
}

// sample reports telemetry at the real rate, starting at a random offset. Most nodes are busy, and some are idle.
func (n *simNode) sample(ctx context.Context, out chan<- *linkpb.GpuSamples) {
	level := []uint32{0, 20, 45, 70, 95, 95, 95, 100, 100, 100}[rand.N(10)]
	for wait := rand.N(gang.SampleInterval); retry.Sleep(ctx, wait) == nil; wait = gang.SampleInterval {
		report := &linkpb.GpuSamples{WindowMillis: uint64(gang.SampleInterval.Milliseconds())}
		for _, g := range n.gpus {
			busy := level - rand.Uint32N(level/4+1)
			report.Gpus = append(report.Gpus, &linkpb.GpuSample{
				Uuid: g.Uuid, BusyPercent: &busy, MemoryUsedMib: new(uint32(61440)), Celsius: new(30 + busy/2), Watts: new(7 * busy),
			})
		}
		select {
		case out <- report:
		case <-ctx.Done():
		}
	}
}

// simKeeper is a simulated keeper. Its ranks report steps on a timer, and compute nothing.
type simKeeper struct {
	admit  *linkpb.Admit
	orders chan *linkpb.KeeperOrder
	out    *link.Queue
	work   videoWork
	// outcome holds the start and the final reports of the last run, which are sent again after a reconnect.
	outcome atomic.Pointer[[]*linkpb.KeeperReport]

	run            *linkpb.Run
	params         simParams
	completedSteps uint32 // number of completed steps
	saveAtStep     uint32 // the step at which to save
	tick           *time.Ticker
	ended          bool
}

// simParams holds a gang's params: the number of steps, and the duration of each.
type simParams struct {
	Steps  uint32 `json:"steps"`
	Millis int    `json:"step_ms"`
}

// runKeeper runs a keeper until its lane closes, and then calls ended.
func (n *simNode) runKeeper(ctx context.Context, j msg.LaneJob, uuids []string, orders *atomic.Int64, ended func()) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	k := &simKeeper{
		admit: &linkpb.Admit{Protocol: link.Protocol, Lane: string(j.Lane), Allocation: j.Allocation, NomadNode: n.id, NomadJob: j.Job, NomadNamespace: "default",
			GpuUuids: uuids, BootId: "boot", Address: "127.0.0.1", State: linkpb.LaneState_LANE_STATE_NEW, Resets: true},
		orders: make(chan *linkpb.KeeperOrder), tick: time.NewTicker(time.Hour), out: link.NewQueue(1024), work: n.work,
	}
	defer k.tick.Stop()
	lease := time.NewTimer(30 * time.Second) // a real keeper's wait for admission
	defer lease.Stop()
	states := make(chan *linkpb.Admit, 1)
	states <- proto.Clone(k.admit).(*linkpb.Admit)
	hello := func() *linkpb.Admit {
		current := <-states
		states <- current
		return current
	}
	k.out.Replay(func() []*linkpb.KeeperReport { return *k.outcome.Load() })
	k.outcome.Store(new([]*linkpb.KeeperReport))
	go link.RunKeeper(ctx, n.link, hello, k.out, k.orders)
	for !k.ended {
		select {
		case o := <-k.orders:
			if o.GetAdmitted() != nil {
				lease.Stop()
			}
			if o.GetLeader() == nil && o.GetLease() == nil {
				orders.Add(1)
			}
			k.handleOrder(o)
		case <-lease.C:
			k.end(linkpb.Outcome_OUTCOME_LEASE_EXPIRED)
			k.close("its lease ran out")
		case <-k.tick.C:
			k.step()
		case <-ctx.Done():
			return
		}
		previous := <-states
		if previous.State == k.admit.State && previous.Gang == k.run.GetGang() && previous.Attempt == k.run.GetAttempt() {
			states <- previous
			continue
		}
		current := proto.CloneOf(k.admit)
		current.Gang = k.run.GetGang()
		current.Attempt = k.run.GetAttempt()
		states <- current
	}
	select {
	case <-time.After(2 * link.HeartbeatInterval): // enough time to send the last report
	case <-ctx.Done():
	}
	ended()
}

func (k *simKeeper) report(r *linkpb.KeeperReport) {
	switch {
	case r.GetAccepted() != nil:
		k.outcome.Store(&[]*linkpb.KeeperReport{r})
	case r.GetResult() != nil, r.GetEnded() != nil:
		k.outcome.Store(new(append(*k.outcome.Load(), r)))
	}
	k.out.Put(r)
}

func (k *simKeeper) handleOrder(o *linkpb.KeeperOrder) {
	switch o := o.Order.(type) {
	case *linkpb.KeeperOrder_Admitted:
		if k.admit.State == linkpb.LaneState_LANE_STATE_NEW {
			k.admit.State = linkpb.LaneState_LANE_STATE_IDLE
			k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ready{Ready: &linkpb.LaneReady{ModelDigest: "sim"}}})
		}
	case *linkpb.KeeperOrder_NotAdmitted:
		k.ended = true
	case *linkpb.KeeperOrder_Run:
		k.start(o.Run)
	case *linkpb.KeeperOrder_Save:
		if o.Save.AtStep <= k.completedSteps {
			k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Missed{Missed: &linkpb.SaveMissed{Gang: o.Save.Gang, Attempt: o.Save.Attempt, Done: k.completedSteps}}})
			return
		}
		k.saveAtStep = o.Save.AtStep
	case *linkpb.KeeperOrder_Commit:
		c := o.Commit
		k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Committed{Committed: &linkpb.CheckpointCommitted{Gang: c.Gang, Attempt: c.Attempt, Step: c.Step}}})
	case *linkpb.KeeperOrder_Yield:
		k.end(linkpb.Outcome_OUTCOME_YIELDED)
	case *linkpb.KeeperOrder_Cancel:
		k.end(linkpb.Outcome_OUTCOME_CANCELLED)
		k.close(o.Cancel.Reason)
	case *linkpb.KeeperOrder_Close:
		k.close(o.Close.Reason)
	}
}

func (k *simKeeper) start(r *linkpb.Run) {
	if k.run.GetGang() == r.Gang && k.run.GetAttempt() == r.Attempt {
		return
	}
	k.run = r
	k.completedSteps = 0
	k.saveAtStep = 0
	k.params = simParams{Steps: 1, Millis: 1000}
	_ = json.Unmarshal(r.Params, &k.params) // omitted params keep their defaults
	k.admit.State = linkpb.LaneState_LANE_STATE_BUSY
	// Randomize the first step, because gangs that start together do not stay synchronized for long.
	k.tick.Reset(time.Duration(k.params.Millis) * time.Duration(500+rand.IntN(1000)) * time.Microsecond)
	k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Accepted{Accepted: &linkpb.RunAccepted{Gang: r.Gang, Attempt: r.Attempt, MasterPort: 20000}}})
}

// step completes one step on all ranks of the lane. After the last step, it stores the result.
func (k *simKeeper) step() {
	if k.admit.State != linkpb.LaneState_LANE_STATE_BUSY {
		return
	}
	k.completedSteps++
	if k.completedSteps == 1 {
		k.tick.Reset(time.Duration(k.params.Millis) * time.Millisecond)
	}
	first := k.run.FirstRank
	millis := float64(k.params.Millis)
	step := &linkpb.Step{Gang: k.run.Gang, Attempt: k.run.Attempt, Rank: first, I: k.completedSteps, N: k.params.Steps, Millis: millis, Crc: k.completedSteps, Finite: true}
	for i := range k.admit.GpuUuids[1:] {
		step.Others = append(step.Others, &linkpb.RankStep{Rank: first + 1 + uint32(i), I: k.completedSteps, Millis: millis, Crc: k.completedSteps, Finite: true})
	}
	k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Step{Step: step}})
	if k.completedSteps == k.saveAtStep {
		// Member 0 does not report its own shards, and every gang of a load run has only that member.
		k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Saved{Saved: &linkpb.ShardsSaved{Gang: k.run.Gang, Attempt: k.run.Attempt, Step: k.completedSteps, ModelDigest: "sim"}}})
	}
	if k.completedSteps == k.params.Steps {
		k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Result{Result: &linkpb.Result{Gang: k.run.Gang, Attempt: k.run.Attempt, Artifact: k.work.store(k.run)}}})
		k.end(linkpb.Outcome_OUTCOME_SUCCEEDED)
	}
}

func (k *simKeeper) end(how linkpb.Outcome) {
	if k.admit.State == linkpb.LaneState_LANE_STATE_BUSY {
		k.admit.State = linkpb.LaneState_LANE_STATE_IDLE
		k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Ended{Ended: &linkpb.Ended{Gang: k.run.Gang, Attempt: k.run.Attempt, Outcome: how}}})
	}
}

func (k *simKeeper) close(why string) {
	k.ended = true
	k.report(&linkpb.KeeperReport{Report: &linkpb.KeeperReport_Closed{Closed: &linkpb.LaneClosed{Reason: why}}})
}
