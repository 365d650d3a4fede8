package gpu

import (
	"fmt"
	"sync"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// handles caches the NVML handle of each GPU. According to nvml.h, a lookup by UUID fails if any GPU of the node is
// lost, whereas a call on a handle fails only for its own GPU.
type handles struct {
	mu     sync.Mutex
	byUUID map[string]*handle
}

// handle is a GPU's NVML handle, with cached results that save calls.
type handle struct {
	device nvml.Device
	// isNUMANode reports whether the kernel manages the GPU's memory, as on Grace systems.
	isNUMANode func() bool

	mu    sync.Mutex
	links linkCount
}

// cacheHandle returns the cached handle of a GPU. If there is none, it caches and returns one for device.
func (l *Library) cacheHandle(uuid string, device nvml.Device) *handle {
	l.handles.mu.Lock()
	defer l.handles.mu.Unlock()
	if h := l.handles.byUUID[uuid]; h != nil {
		return h
	}
	if l.handles.byUUID == nil {
		l.handles.byUUID = map[string]*handle{}
	}
	h := &handle{device: device, isNUMANode: sync.OnceValue(func() bool { return l.ownNUMANode(device) >= 0 })}
	l.handles.byUUID[uuid] = h
	return h
}

// dropHandle removes a handle from the cache after a failed call, because a lost GPU gets a new handle when it returns.
func (l *Library) dropHandle(uuid string) {
	l.handles.mu.Lock()
	defer l.handles.mu.Unlock()
	delete(l.handles.byUUID, uuid)
}

// find returns the cached handle of a GPU, or looks it up.
func (l *Library) find(uuid string) (*handle, error) {
	l.handles.mu.Lock()
	h := l.handles.byUUID[uuid]
	l.handles.mu.Unlock()
	if h != nil {
		return h, nil
	}
	device, ret := l.api.DeviceGetHandleByUUID(uuid)
	if ret != nvml.SUCCESS {
		device = l.findByIndex(uuid)
		if device == nil {
			return nil, fmt.Errorf("asking NVML for GPU %s: %w", uuid, ret)
		}
	}
	return l.cacheHandle(uuid, device), nil
}

// findByIndex searches all indexes for the GPU, which works even while another GPU is lost. It returns nil if the GPU
// is not found.
func (l *Library) findByIndex(uuid string) nvml.Device {
	count, ret := l.api.DeviceGetCount()
	if ret != nvml.SUCCESS {
		return nil
	}
	for index := range count {
		if device, ret := l.api.DeviceGetHandleByIndex(index); ret == nvml.SUCCESS {
			if found, ret := device.GetUUID(); ret == nvml.SUCCESS && found == uuid {
				return device
			}
		}
	}
	return nil
}

// deviceOf returns NVML's handle for the GPU with this UUID.
func (l *Library) deviceOf(uuid string) (nvml.Device, error) {
	h, err := l.find(uuid)
	if err != nil {
		return nil, err
	}
	return h.device, nil
}

// findResponsive finds a GPU and reads its memory usage. Unlike the GPU's identity, memory usage comes from the
// driver on every call, so it shows whether the GPU responds.
func (l *Library) findResponsive(uuid string) (*handle, Usage, error) {
	h, err := l.find(uuid)
	if err != nil {
		return nil, Usage{}, err
	}
	usage, err := l.memory(h.device)
	if err != nil {
		l.dropHandle(uuid)
		return nil, Usage{}, fmt.Errorf("reading the memory of GPU %s: %w", uuid, err)
	}
	return h, usage, nil
}

// linkSweepInterval is how often a count of NVLinks queries all link numbers. The counts in between skip the numbers
// that have never responded.
const linkSweepInterval = time.Minute

// linkCount is the last count of a GPU's NVLinks. Each link costs a call, for which the kernel
// module may lock all GPUs.
type linkCount struct {
	// active is the number of links that are up, or Unknown if no link responded.
	active int
	// present has a bit set for each link that has ever responded.
	present uint64
	// sweptAt is when all link numbers were last queried. It is zero before the first count.
	sweptAt time.Time
}

// countActiveLinks queries the GPU's NVLinks, and returns and caches the number that are up.
func (h *handle) countActiveLinks() int {
	c := h.lastLinkCount()
	sweep := time.Since(c.sweptAt) >= linkSweepInterval
	if sweep {
		c.sweptAt = time.Now()
	}
	c.active = Unknown
	for link := range nvml.NVLINK_MAX_LINKS {
		if !sweep && c.present&(1<<link) == 0 {
			continue
		}
		state, ret := h.device.GetNvLinkState(link)
		if ret != nvml.SUCCESS {
			continue
		}
		c.present |= 1 << link
		c.active = max(c.active, 0)
		if state == nvml.FEATURE_ENABLED {
			c.active++
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.links = c
	return c.active
}

// activeLinks returns the link count of the last probe, or counts the links if there was no probe.
func (h *handle) activeLinks() int {
	if c := h.lastLinkCount(); !c.sweptAt.IsZero() {
		return c.active
	}
	return h.countActiveLinks()
}

func (h *handle) lastLinkCount() linkCount {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.links
}
