package gpu

import (
	"slices"
	"time"
)

// probeAndRelist probes a GPU. If more than knownLinks of its NVLinks are up, it also lists all GPUs again. This
// happens after boot, because links are down until the fabric manager has trained them.
func (m *Monitor) probeAndRelist(uuid string, now time.Time, knownLinks int) probeResult {
	result := probeResult{uuid: uuid, started: now, probe: m.source.Probe(uuid)}
	if m.listGPUs != nil && result.probe.Err == nil && result.probe.NVLinks > knownLinks {
		result.relisted, _ = m.listGPUs() // updateTopology ignores an incomplete list
	}
	return result
}

func (h *Health) knownLinks(uuid string) int {
	g := h.lookupOrAll(uuid)[0]
	return max(g.gpu.NVLinks, g.listedLinks)
}

// updateTopology adopts the islands and link counts of a new listing. It ignores a listing that lacks a known GPU or
// link, because that indicates a fault rather than a new topology.
func (h *Health) updateTopology(result probeResult) {
	var found []GPU
	for _, state := range h.states {
		i := slices.IndexFunc(result.relisted, func(g GPU) bool { return g.UUID == state.gpu.UUID })
		if i < 0 || result.relisted[i].NVLinks < state.gpu.NVLinks {
			return
		}
		found = append(found, result.relisted[i])
	}
	for i, state := range h.states {
		state.gpu.Island = found[i].Island
		state.gpu.NVLinks = found[i].NVLinks
		if state.gpu.UUID == result.uuid {
			state.listedLinks = result.probe.NVLinks
		}
	}
}

// needsFabric reports whether a GPU must wait for the fabric manager. A GPU without NVLink does not have to wait, and
// neither does the only GPU of a VM. On a node with several GPUs, links that have never been up mean that the fabric
// manager has not trained them.
func (h *Health) needsFabric(g *gpuState, p Probe) bool {
	return g.gpu.NVLinks > 0 || p.NVLinks != Unknown && len(h.states) > 1
}
