package gpu

import (
	"slices"
	"time"
)

// probeAndRelist probes a GPU, and lists all GPUs again if it has more NVLinks
// than known: links are down at boot until the fabric manager has trained them.
func (m *Monitor) probeAndRelist(uuid string, now time.Time, knownLinks int) probeResult {
	a := probeResult{uuid: uuid, started: now, probe: m.source.Probe(uuid)}
	if m.list != nil && a.probe.Err == nil && a.probe.NVLinks > knownLinks {
		a.relisted, _ = m.list() // updateTopology ignores an incomplete list
	}
	return a
}

func (h *Health) knownLinks(uuid string) int {
	c := h.lookupOrAll(uuid)[0]
	return max(c.gpu.NVLinks, c.listedLinks)
}

// updateTopology adopts the islands and link counts of a new listing. It ignores a listing that lacks a known GPU or
// link, because that indicates a fault rather than a new topology.
func (h *Health) updateTopology(a probeResult) {
	var found []GPU
	for _, c := range h.states {
		i := slices.IndexFunc(a.relisted, func(g GPU) bool { return g.UUID == c.gpu.UUID })
		if i < 0 || a.relisted[i].NVLinks < c.gpu.NVLinks {
			return
		}
		found = append(found, a.relisted[i])
	}
	for i, c := range h.states {
		c.gpu.Island = found[i].Island
		c.gpu.NVLinks = found[i].NVLinks
		if c.gpu.UUID == a.uuid {
			c.listedLinks = a.probe.NVLinks
		}
	}
}

// needsFabric reports whether a GPU must wait for the fabric manager. A GPU without NVLink, or the only GPU of a VM,
// need not. On a node with several GPUs, links that have never been up mean that the fabric manager has not trained
// them.
func (h *Health) needsFabric(c *gpuState, p Probe) bool {
	return c.gpu.NVLinks > 0 || p.NVLinks != Unknown && len(h.states) > 1
}
