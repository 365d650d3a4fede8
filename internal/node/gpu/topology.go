package gpu

import (
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// linkCounts counts the active NVLinks of a node's GPUs.
type linkCounts struct {
	// direct[i][j] is the number of links from GPU i to GPU j.
	direct [][]int
	// switched[i] is the number of links from GPU i to NVSwitches.
	switched []int
}

func newLinkCounts(gpus int) linkCounts {
	l := linkCounts{direct: make([][]int, gpus), switched: make([]int, gpus)}
	for i := range l.direct {
		l.direct[i] = make([]int, gpus)
	}
	return l
}

// farEnd is the remote end of an active NVLink.
type farEnd struct {
	switched bool
	pciBusID string // the remote GPU's address; empty if NVML does not report it
}

// farEnds returns the remote ends of a GPU's active NVLinks. Drivers before R470 do not report the remote device
// type, so only links between GPUs are counted there.
func (l *Library) farEnds(device nvml.Device) []farEnd {
	knowsKind := l.hasFunction("nvmlDeviceGetNvLinkRemoteDeviceType")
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

// countLinks counts each GPU's links by their remote end.
func countLinks(gpus []GPU, ends [][]farEnd) linkCounts {
	byPCI := make(map[string]int, len(gpus))
	for i, g := range gpus {
		byPCI[g.PCIBusID] = i
	}
	found := newLinkCounts(len(gpus))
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

// addDownLinks adds the switch links that are down, assuming that GPUs of one model on one board are wired alike. A
// process that first lists a GPU after it has lost a link therefore still assigns it to the right island, and finds
// it unhealthy.
func (l linkCounts) addDownLinks(gpus []GPU) {
	full := map[string]int{}
	for i, g := range gpus {
		full[g.Model] = max(full[g.Model], l.switched[i])
	}
	for i, g := range gpus {
		l.switched[i] = full[g.Model]
	}
}

// total returns a GPU's total number of links.
func (l linkCounts) total(gpu int) int {
	all := l.switched[gpu]
	for _, count := range l.direct[gpu] {
		all += count
	}
	return all
}

// islands returns each GPU's island number. An island is a connected component of full-bandwidth NVLink, and islands
// are numbered in the order of their lowest GPU. A GPU has full bandwidth through switches if no GPU has more switch
// links. A directly connected pair has full bandwidth if no pair has more links.
func islands(l linkCounts) []int {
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
		floodFill(island, i, next, joined)
		next++
	}
	return island
}

// floodFill assigns number to the GPU from, and to every GPU that is reachable from it.
func floodFill(island []int, from, number int, joined func(i, j int) bool) {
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
