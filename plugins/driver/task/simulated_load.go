package task

import (
	"context"
	"time"

	"github.com/gangd/gangd/internal/node/gpu"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// simulatedLoadTimeout limits the time to query all keepers of the node.
const simulatedLoadTimeout = 2 * time.Second

// simulatedLoad derives the load of simulated GPUs from the processes that stand in for them.
// A lane that keeps one CPU core busy has its GPUs at 100%, and they share its resident memory.
type simulatedLoad struct {
	stateDir string
	at       time.Time
	// cpu is the CPU time that each process had used at the previous measurement, by PID.
	cpu map[int]time.Duration
}

// measure returns the load since the previous call, by GPU.
func (s *simulatedLoad) measure(ctx context.Context) map[string]gpu.Load {
	ctx, cancel := context.WithTimeout(ctx, simulatedLoadTimeout)
	defer cancel()
	before := s.cpu
	elapsed := time.Since(s.at)
	s.at = time.Now()
	s.cpu = make(map[int]time.Duration)
	loads := make(map[string]gpu.Load)
	dirs, _ := lane.List(s.stateDir) // the self-check reports an unreadable directory
	for _, dir := range dirs {
		cfg, err := dir.Config()
		if err != nil {
			continue
		}
		reply, err := dir.Call(ctx, lane.Request{Op: lane.OpUsage})
		if err != nil {
			continue // the lane has ended
		}
		var busy time.Duration
		var resident uint64
		for _, p := range reply.Usage {
			s.cpu[p.PID] = p.User + p.System
			busy += max(0, s.cpu[p.PID]-before[p.PID])
			resident += p.RSSBytes
		}
		for _, g := range cfg.GPUs {
			loads[g.UUID] = gpu.Load{Percent: int(min(100, 100*busy.Seconds()/elapsed.Seconds())), MemoryMiB: resident >> 20 / uint64(len(cfg.GPUs))}
		}
	}
	return loads
}
