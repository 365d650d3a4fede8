package link

import (
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// Sampled is the telemetry of the host with these GPUs. It has at most one sample for each of them,
// and none for any other. Its observer must not block, because heartbeats share the stream.
type Sampled struct {
	UUIDs   []string
	Samples *linkpb.GpuSamples
}

func (Sampled) event() {}

func (s *Server) observeSamples(uuids []string, m *linkpb.GpuSamples) {
	if m == nil {
		return
	}
	unseen := slices.Clone(uuids)
	m.Gpus = slices.DeleteFunc(m.Gpus, func(g *linkpb.GpuSample) bool {
		i := slices.Index(unseen, g.Uuid)
		if i >= 0 {
			unseen = slices.Delete(unseen, i, i+1)
		}
		return i < 0
	})
	s.observe(Sampled{uuids, m})
}
