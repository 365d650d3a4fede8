package validation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/priority"
	"github.com/prometheus/client_golang/prometheus"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/hashicorp/go-hclog"
)

const (
	// AgentSlots is how many videos the leader decodes concurrently if no node can.
	AgentSlots = 2
	// maxNodeAttempts is how many nodes try a video before the leader decodes it.
	maxNodeAttempts = 3
	// decodeTimeout includes the download. A decoder has two minutes of CPU time.
	decodeTimeout = 5 * time.Minute
	// reconnectWait is how long a new leader waits for nodes before it decodes the videos that it inherited.
	reconnectWait = 5 * time.Second
	// A node that has failed is avoided for minAvoid. Each further failure multiplies that time by four, up to maxAvoid.
	minAvoid, maxAvoid = 15 * time.Second, 5 * time.Minute
	// rebalanceInterval is how often a waiting job looks for a better node.
	rebalanceInterval = time.Second
	maxWorkers        = 8192
)

// Node is a connected node that can decode.
type Node struct {
	// Key identifies the node in calls to Nodes. ID is its Nomad node ID, which is empty until the node has run a lane.
	Key, ID, Name string
	Slots         int
}

// Nodes is the leader's link to the nodes.
type Nodes interface {
	Decoders() []Node
	// Decode returns the output of Serve. It fails when the node disconnects.
	Decode(ctx context.Context, key string, job []byte) ([]byte, error)
	// BlobURL is the store's address for nodes.
	BlobURL() string
}

// Config holds a Dispatcher's dependencies.
type Config struct {
	Nodes Nodes
	// Blobs and Inspect are for decoding on the agent.
	Blobs   *blob.Store
	Inspect Inspector
	Log     hclog.Logger
	// Decodes counts attempts by place and result.
	Decodes *prometheus.CounterVec
}

// Dispatcher assigns jobs to nodes. It is safe for concurrent use.
type Dispatcher struct {
	cfg        Config
	workers    *lru.Cache[string, *worker] // keyed by Node.Key, which is empty for the agent
	lastChosen atomic.Pointer[worker]
}

// worker holds the decoding slots and the recent failures of one node, or of the agent.
type worker struct {
	slots     priority.Semaphore
	avoidance atomic.Pointer[avoidance] // nil after a success
}

// avoidance is the period after a failure during which other workers are preferred.
type avoidance struct {
	since  time.Time
	length time.Duration
}

func (a *avoidance) active() bool { return a != nil && time.Since(a.since) < a.length }

// recordFailure starts avoiding the worker. Jobs that fail while it is avoided, as after a disconnect, count as
// one failure.
func (w *worker) recordFailure() {
	switch last := w.avoidance.Load(); {
	case last == nil:
		w.avoidance.Store(&avoidance{time.Now(), minAvoid})
	case !last.active():
		w.avoidance.Store(&avoidance{time.Now(), min(4*last.length, maxAvoid)})
	}
}

// NewDispatcher returns an idle Dispatcher.
func NewDispatcher(cfg Config) *Dispatcher {
	workers, _ := lru.New[string, *worker](maxWorkers) // the size is positive
	d := &Dispatcher{cfg: cfg, workers: workers}
	d.lastChosen.Store(d.worker(""))
	return d
}

func (d *Dispatcher) worker(key string) *worker {
	fresh := &worker{slots: priority.Semaphore{Overcommit: true}}
	known, _, _ := d.workers.PeekOrAdd(key, fresh)
	return cmp.Or(known, fresh)
}

// Delay returns the expected wait for a decoder. The queues are balanced, so it uses the one that was last chosen.
func (d *Dispatcher) Delay(rank priority.Rank) time.Duration {
	_, delay := d.lastChosen.Load().slots.Backlog(rank)
	return delay
}

// Decode runs a job. It prefers the node with the ID origin, which rendered the video. origin is empty after a failover.
//
// Before each attempt, Decode calls onAttempt, which returns the attempt's expected duration. Only errors from
// decoding on the agent are returned. After an error on a node, which may be that node's fault, the job runs
// elsewhere.
func (d *Dispatcher) Decode(ctx context.Context, job Job, rank priority.Rank, origin string, onAttempt func() time.Duration) (Result, error) {
	var tried []string
	var rejection Result // one node rejected the file, which may be the fault of its ffmpeg
	var rejectedBy Node
	for start := time.Now(); ctx.Err() == nil; {
		node := d.choose(rank, origin, tried)
		if node.Key == "" && origin == "" && time.Since(start) < reconnectWait {
			_ = retry.Sleep(ctx, rebalanceInterval)
			continue
		}
		w := d.worker(node.Key)
		d.lastChosen.Store(w)
		waitCtx, cancel := context.WithTimeout(ctx, rebalanceInterval)
		release, err := w.slots.Acquire(waitCtx, rank, node.Slots)
		cancel()
		if err != nil {
			continue
		}
		result, err := d.attempt(ctx, job, node, nodeTimeout(onAttempt(), rank))
		release()
		if ctx.Err() != nil {
			break
		}
		d.countAttempt(node, origin, err)
		tried = append(tried, node.Key)
		switch {
		case node.Key == "" && errors.Is(err, media.ErrNoDecoder) && rejection.rejects():
			return rejection, nil
		case node.Key == "", err == nil && (!result.rejects() || rejection.rejects()):
			w.avoidance.Store(nil)
			if err == nil && rejection.rejects() && !result.rejects() {
				d.worker(rejectedBy.Key).recordFailure()
				d.cfg.Log.Warn("a node rejected a valid video: check its ffmpeg", "node", rejectedBy.Name, "file", job.File.Key,
					"unreadable", rejection.Unreadable, "faults", rejection.Report.Faults)
			}
			return result, err
		case err == nil:
			rejection = result
			rejectedBy = node
		default:
			w.recordFailure()
			d.cfg.Log.Warn("a node failed to decode a video", "node", node.Name, "file", job.File.Key, "error", err)
		}
	}
	return Result{}, ctx.Err()
}

// nodeTimeout returns the timeout of an attempt on a node, which is at most decodeTimeout. A deadline shortens it to
// half of the remaining time, so that another node may still meet the deadline if this one hangs. A deadline never
// shortens it to less than five times the expected duration.
func nodeTimeout(expected time.Duration, rank priority.Rank) time.Duration {
	if rank.Deadline == 0 {
		return decodeTimeout
	}
	return min(decodeTimeout, max(time.Until(time.UnixMilli(rank.Deadline))/2, 5*(expected+time.Second)))
}

// choose returns the origin if it has a free slot, or else the least loaded node, or else the agent.
func (d *Dispatcher) choose(rank priority.Rank, origin string, failed []string) Node {
	best := Node{Slots: AgentSlots}
	lowestLoad := math.Inf(1)
	if len(failed) == maxNodeAttempts {
		return best
	}
	nodes := slices.DeleteFunc(d.cfg.Nodes.Decoders(), func(n Node) bool { return slices.Contains(failed, n.Key) })
	if i := slices.IndexFunc(nodes, func(n Node) bool { return n.ID == origin }); i >= 0 && d.load(nodes[i], rank) < 1 {
		return nodes[i]
	}
	for i := 0; i < len(nodes) && lowestLoad > 0; i++ {
		if load := d.load(nodes[i], rank); load < lowestLoad {
			best = nodes[i]
			lowestLoad = load
		}
	}
	return best
}

// load returns a node's load, which is below 1 if a job can start immediately. A node that failed recently gets a
// penalty, so that it is used only when the others have queues.
func (d *Dispatcher) load(n Node, rank priority.Rank) float64 {
	w := d.worker(n.Key)
	ahead, _ := w.slots.Backlog(rank)
	if w.avoidance.Load().active() {
		ahead += 2 * n.Slots
	}
	return float64(ahead) / float64(n.Slots)
}

func (d *Dispatcher) attempt(ctx context.Context, job Job, node Node, timeout time.Duration) (result Result, err error) {
	if node.Key == "" {
		return d.decodeOnAgent(ctx, job)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	job.BlobURL = d.cfg.Nodes.BlobURL()
	encoded, err := cbor.Marshal(job)
	if err == nil {
		encoded, err = d.cfg.Nodes.Decode(ctx, node.Key, encoded)
	}
	if err == nil {
		err = cbor.Unmarshal(encoded, &result)
	}
	if err == nil && result.SHA256 != job.File.SHA256 {
		err = fmt.Errorf("the result is for another file, with SHA-256 %.64q", result.SHA256)
	}
	return result, err
}

func (d *Dispatcher) decodeOnAgent(ctx context.Context, job Job) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*decodeTimeout) // longer than on a node, because the agent is the last resort
	defer cancel()
	file, err := job.fetch(ctx, d.cfg.Blobs)
	if err != nil {
		return Result{}, err
	}
	defer file.Close()
	return job.inspect(ctx, d.cfg.Inspect, file)
}

func (d *Dispatcher) countAttempt(node Node, origin string, err error) {
	place := "other_node"
	result := "ok"
	if node.Key == "" {
		place = "agent"
	} else if origin != "" && node.ID == origin {
		place = "origin"
	}
	if err != nil {
		result = "error"
	}
	d.cfg.Decodes.WithLabelValues(place, result).Inc()
}
