package gpu

import (
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// links counts the active NVLinks of a node's GPUs.
type links struct {
	// direct[i][j] is how many join GPU i to GPU j.
	direct [][]int
	// switched[i] is how many join GPU i to NVSwitches.
	switched []int
}

func newLinks(gpus int) links {
	l := links{direct: make([][]int, gpus), switched: make([]int, gpus)}
	for i := range l.direct {
		l.direct[i] = make([]int, gpus)
	}
	return l
}

// farEnd is what an active NVLink leads to.
type farEnd struct {
	switched bool
	pciBusID string // of a GPU; empty where NVML does not tell
}

// farEnds reads a GPU's active NVLinks. The kind of the far end is known to
// drivers from R470 on; before, only links between GPUs count.
func (l *Library) farEnds(device nvml.Device) []farEnd {
	knowsKind := l.has("nvmlDeviceGetNvLinkRemoteDeviceType")
	var ends []farEnd
	for link := range nvml.NVLINK_MAX_LINKS {
		if state, ret := device.GetNvLinkState(link); ret != nvml.SUCCESS || state != nvml.FEATURE_ENABLED {
			continue
		}
		var end farEnd
		if knowsKind {
			kind, ret := device.GetNvLinkRemoteDeviceType(link)
			end.switched = ret == nvml.SUCCESS && kind == nvml.NVLINK_DEVICE_TYPE_SWITCH
		}
		if !end.switched {
			if remote, ret := device.GetNvLinkRemotePciInfo(link); ret == nvml.SUCCESS {
				end.pciBusID = pciBusID(remote)
			}
		}
		ends = append(ends, end)
	}
	return ends
}

// countLinks sorts the links of GPUs by what they lead to.
func countLinks(gpus []GPU, ends [][]farEnd) links {
	byPCI := make(map[string]int, len(gpus))
	for i, g := range gpus {
		byPCI[g.PCIBusID] = i
	}
	found := newLinks(len(gpus))
	for i := range gpus {
		for _, end := range ends[i] {
			if end.switched {
				found.switched[i]++
			} else if j, ok := byPCI[end.pciBusID]; ok {
				found.direct[i][j]++
			}
		}
	}
	return found
}

// complete adds the links to switches that are down: GPUs of one model on one
// board are wired alike. So a GPU is of its island, and ill, also for those who
// first see it when it has lost a link.
func (l links) complete(gpus []GPU) {
	full := map[string]int{}
	for i, g := range gpus {
		full[g.Model] = max(full[g.Model], l.switched[i])
	}
	for i, g := range gpus {
		l.switched[i] = full[g.Model]
	}
}

// of is how many links a GPU has in all.
func (l links) of(gpu int) int {
	all := l.switched[gpu]
	for _, count := range l.direct[gpu] {
		all += count
	}
	return all
}

// islands numbers, for each GPU, the connected component of full-bandwidth
// NVLink that it belongs to, in the order of the lowest GPU of each. Through
// switches a GPU has full bandwidth when it has as many links as the best of
// them; a pair does directly when it has as many as the best pair.
func islands(l links) []int {
	n := len(l.switched)
	fullSwitched := 0
	fullDirect := 0
	for i := range n {
		fullSwitched = max(fullSwitched, l.switched[i])
		fullDirect = max(fullDirect, slices.Max(l.direct[i]))
	}
	joined := func(i, j int) bool {
		if fullSwitched > 0 && l.switched[i] == fullSwitched && l.switched[j] == fullSwitched {
			return true
		}
		return fullDirect > 0 && (l.direct[i][j] == fullDirect || l.direct[j][i] == fullDirect)
	}
	island := make([]int, n)
	for i := range island {
		island[i] = -1
	}
	next := 0
	for i := range n {
		if island[i] >= 0 {
			continue
		}
		flood(island, i, next, joined)
		next++
	}
	return island
}

// flood gives the number to every GPU that is joined to one that has it.
func flood(island []int, from, number int, joined func(i, j int) bool) {
	island[from] = number
	reached := []int{from}
	for len(reached) > 0 {
		i := reached[0]
		reached = reached[1:]
		for j := range island {
			if island[j] < 0 && joined(i, j) {
				island[j] = number
				reached = append(reached, j)
			}
		}
	}
}
