package scheduler

import (
	"github.com/gangd/gangd/internal/scheduler/placement"
	"github.com/gangd/gangd/internal/scheduler/warmpool"
)

// noteRequest counts members of a size towards the recent demand for its pool.
func (e *Engine) noteRequest(s *shape, z *placement.Size, started, queued int) {
	if e.cluster.Parks() && s.lane != "" && !s.warmup && z.PerNode > 0 {
		e.requests.Add(s.pool(z), warmpool.Nodes{Within: z.Within.Names(), GPU: z.GPU, MemoryMiB: z.MemoryMiB}, started, queued, e.now)
	}
}
