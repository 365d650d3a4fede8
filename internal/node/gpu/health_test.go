package gpu

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
)

// fourGPUs returns two NVLink islands of two GPUs each.
func fourGPUs() []GPU {
	var gpus []GPU
	for i := range 4 {
		gpus = append(gpus, GPU{UUID: fmt.Sprintf("GPU-%d", i), Index: i, Island: i / 2, PCIBusID: fmt.Sprintf("0000:%02x:00.0", i)})
	}
	return gpus
}

var testPolicy = Policy{
	Poll: 10 * time.Second, PollUnwatched: time.Second,
	Retry: 4 * time.Second, RetryMax: 15 * time.Second, RepeatWindow: time.Hour,
	ProbesWithoutAction: 3,
}

var startTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func unhealthyIndexes(h *Health) []int {
	var indexes []int
	for _, s := range h.Statuses() {
		if !s.Healthy {
			indexes = append(indexes, s.GPU.Index)
		}
	}
	return indexes
}

func reason(h *Health, index int) string { return h.Statuses()[index].Reason }

func TestXIDClasses(t *testing.T) {
	tests := []struct {
		xids  []uint64
		class Class
		bad   []int // unhealthy GPUs after the XID on GPU 2
	}{
		{[]uint64{8, 11, 13, 31, 32, 68, 69, 94}, ClassApplication, nil},
		{[]uint64{38, 43, 44, 63, 92, 121, 137, 157, 160, 161}, ClassObserve, nil},
		{[]uint64{45}, ClassSecondary, nil},
		{[]uint64{46, 62, 64, 95, 109, 110, 119, 120, 136, 140, 143, 155, 156, 158}, ClassReset, []int{2}},
		{[]uint64{48}, ClassWorkflow, []int{2}},
		{[]uint64{74, 144, 145, 146, 147, 148, 149, 150}, ClassLink, []int{2, 3}},
		{[]uint64{79}, ClassReboot, []int{0, 1, 2, 3}},
		{[]uint64{154}, ClassRecoveryAction, nil},
		{[]uint64{1, 47, 151, 9999}, ClassUnknown, []int{2}},
	}
	for _, tt := range tests {
		for _, xid := range tt.xids {
			h := NewHealth(fourGPUs(), testPolicy)
			records := h.RecordXID(startTime, "GPU-2", xid)
			if len(records) != 1 || records[0].Class != tt.class || records[0].UUID != "GPU-2" {
				t.Errorf("XID %d: recorded %+v, want one of class %v", xid, records, tt.class)
			}
			if got := unhealthyIndexes(h); !slices.Equal(got, tt.bad) {
				t.Errorf("XID %d: unhealthy GPUs = %v, want %v", xid, got, tt.bad)
			}
			for _, index := range tt.bad {
				r := reason(h, index)
				if !strings.Contains(r, fmt.Sprintf("XID %d", xid)) || !strings.Contains(r, "GPU 2") || !strings.HasSuffix(r, ".") {
					t.Errorf("XID %d: reason of GPU %d does not name the XID and the GPU in a sentence: %q", xid, index, r)
				}
			}
		}
	}
}

func TestHealth_ReasonsIncludeTheRemedy(t *testing.T) {
	tests := []struct {
		xid   uint64
		index int
		want  string
	}{
		{119, 2, "nvidia-smi --gpu-reset -i 0000:02:00.0"},
		{48, 2, "field diagnostics"},
		{74, 2, "nvidia-smi nvlink -s"},
		{74, 3, "same NVLink island"},
		{79, 2, "reboot the node"},
		{79, 0, "reboot the node"},
		{9999, 2, "XID catalogue"},
	}
	for _, tt := range tests {
		h := NewHealth(fourGPUs(), testPolicy)
		h.RecordXID(startTime, "GPU-2", tt.xid)
		if r := reason(h, tt.index); !strings.Contains(r, tt.want) {
			t.Errorf("XID %d on GPU 2, GPU %d: reason %q does not say %q", tt.xid, tt.index, r, tt.want)
		}
	}
}

// A secondary XID changes no status, and its record names the XID that caused it.
func TestHealth_SecondaryXIDRecordsItsCause(t *testing.T) {
	tests := []struct {
		first uint64
		after time.Duration
		cause uint64
		bad   []int
	}{
		{31, time.Second, 31, nil},
		{119, time.Second, 119, []int{1}},
		{31, time.Minute, 0, nil},
	}
	for _, tt := range tests {
		h := NewHealth(fourGPUs(), testPolicy)
		h.RecordXID(startTime, "GPU-1", tt.first)
		r := h.RecordXID(startTime.Add(tt.after), "GPU-1", 45)
		if r[0].Cause != tt.cause || !slices.Equal(unhealthyIndexes(h), tt.bad) {
			t.Errorf("XID %d, and XID 45 %v later: cause = %d, unhealthy GPUs = %v; want %d, %v", tt.first, tt.after, r[0].Cause, unhealthyIndexes(h), tt.cause, tt.bad)
		}
	}
}

func TestHealth_XIDOfAnUnknownGPUAffectsAll(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordXID(startTime, "", 119)
	if got := unhealthyIndexes(h); len(got) != 4 {
		t.Errorf("unhealthy GPUs = %v, want all", got)
	}
}

// The meaning of XID 154 depends on the recovery action that the next probe reads.
func TestRecoveryAction(t *testing.T) {
	tests := []struct {
		action RecoveryAction
		bad    []int
		reason string
	}{
		{ActionNone, nil, ""},
		{ActionReset, []int{1}, "--gpu-reset"},
		{ActionDrainAndReset, []int{1}, "--gpu-reset"},
		{ActionBusReset, []int{1}, "--gpu-reset"},
		{ActionDrainP2P, []int{1}, "peer-to-peer"},
		{ActionRecoverIMEX, []int{1}, "nvidia-imex"},
		{ActionReboot, []int{0, 1, 2, 3}, "reboot the node"},
		{ActionSystemReboot, []int{0, 1, 2, 3}, "reboot the node"},
		{ActionUnknown, []int{1}, "XID 154"},
		{RecoveryAction(42), []int{1}, "action_42"},
	}
	for _, tt := range tests {
		h := NewHealth(fourGPUs(), testPolicy)
		h.Watch(startTime, func(string) bool { return true })
		for i := range 4 {
			h.RecordProbe(startTime, startTime, fmt.Sprintf("GPU-%d", i), Probe{})
		}
		h.RecordXID(startTime, "GPU-1", 154)
		if due := h.Due(startTime); !slices.Equal(due, []string{"GPU-1"}) {
			t.Errorf("action %v: GPUs due for an immediate probe = %v, want GPU-1", tt.action, due)
		}
		h.RecordProbe(startTime, startTime, "GPU-1", Probe{Action: tt.action})
		if got := unhealthyIndexes(h); !slices.Equal(got, tt.bad) || !strings.Contains(reason(h, 1), tt.reason) {
			t.Errorf("action %v: unhealthy GPUs = %v with reason %q, want %v with %q", tt.action, got, reason(h, 1), tt.bad, tt.reason)
		}
	}
}

// A GPU is not unhealthy merely because its driver cannot report the recovery action.
func TestHealth_UnknownActionIsNotAFault(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordProbe(startTime, startTime, "GPU-0", Probe{Action: ActionUnknown})
	if got := unhealthyIndexes(h); got != nil {
		t.Errorf("unhealthy GPUs = %v, want none", got)
	}
}

// A probe finds faults that raised no event, and the reason includes the remedy.
func TestHealth_ProbeFindsFaults(t *testing.T) {
	healthy := func(change func(*Probe)) Probe {
		p := Probe{NVLinks: 18, MemoryErrors: 7, LinkRecoveries: 7}
		change(&p)
		return p
	}
	tests := []struct {
		name   string
		probe  Probe
		bad    []int
		reason string
	}{
		{"no response", Probe{Err: errors.New("lost")}, []int{1}, "not responding: lost"},
		{"driver requests a reset", healthy(func(p *Probe) { p.Action = ActionReset }), []int{1}, "--gpu-reset -i 0000:01:00.0"},
		{"driver requests a reboot", healthy(func(p *Probe) { p.Action = ActionReboot }), []int{0, 1, 2, 3}, "reboot the node"},
		{"row remap pending", healthy(func(p *Probe) { p.RemapPending = true }), []int{1}, "pending memory row remapping"},
		{"row remap failed", healthy(func(p *Probe) { p.RemapFailed = true }), []int{1}, "replace the board"},
		{"MIG enabled", healthy(func(p *Probe) {
			p.MIG = true
			p.NVLinks = 0
		}), []int{1}, "-i 0000:01:00.0 -mig 0"},
		{"new ECC error", healthy(func(p *Probe) { p.MemoryErrors = 8 }), []int{1}, "ECC errors, 8"},
		{"link down", healthy(func(p *Probe) { p.NVLinks = 17 }), []int{1}, "17 of its 18 NVLinks"},
		{"link flapped", healthy(func(p *Probe) { p.LinkRecoveries = 8 }), []int{1}, "nvidia-smi nvlink -e"},
		{"no fabric manager", healthy(func(p *Probe) { p.Fabric = FabricWaiting }), []int{1}, "not registered"},
		{"refused by the fabric", healthy(func(p *Probe) { p.Fabric = FabricRefused }), []int{1}, "could not be registered"},
		{"fabric misconfigured", healthy(func(p *Probe) { p.Fabric = FabricMisconfigured }), []int{1}, "misconfigured"},
		{"no route", healthy(func(p *Probe) { p.Fabric = FabricRouteBroken }), []int{1}, "broken route"},
		{"healthy", healthy(func(*Probe) {}), nil, ""},
		{"driver reports no values", Probe{Action: ActionUnknown, NVLinks: Unknown, MemoryErrors: Unknown, LinkRecoveries: Unknown}, nil, ""},
	}
	for _, tt := range tests {
		gpus := fourGPUs()
		gpus[1].NVLinks = 18
		h := NewHealth(gpus, testPolicy)
		h.RecordProbe(startTime, startTime, "GPU-1", healthy(func(*Probe) {}))
		h.RecordProbe(startTime, startTime, "GPU-1", tt.probe)
		r := reason(h, 1)
		if got := unhealthyIndexes(h); !slices.Equal(got, tt.bad) || !strings.Contains(r, tt.reason) {
			t.Errorf("%s: unhealthy GPUs = %v with reason %q, want %v with %q", tt.name, got, r, tt.bad, tt.reason)
		}
		if r != "" && (!strings.HasPrefix(r, "GPU 1") || !strings.HasSuffix(r, ".")) {
			t.Errorf("%s: the reason is not a sentence about GPU 1: %q", tt.name, r)
		}
	}
}

// A single-GPU machine has no links to switches, and does not wait for the fabric manager.
func TestHealth_GPUWithoutLinksNeedsNoFabric(t *testing.T) {
	h := NewHealth(fourGPUs()[:1], testPolicy)
	h.RecordProbe(startTime, startTime, "GPU-0", Probe{Fabric: FabricWaiting})
	if got := unhealthyIndexes(h); got != nil {
		t.Errorf("unhealthy GPUs = %v, want none: %s", got, reason(h, 0))
	}
}

// An error counter matters only if it has increased since the last probe, and no harmless XID explains the increase.
func TestHealth_CountsOnlyNewErrors(t *testing.T) {
	const none = 0
	tests := []struct {
		name   string
		counts []int64
		xid    uint64 // reported before the last probe
		bad    bool
	}{
		{"unchanged count", []int64{5, 5}, none, false},
		{"errors before the first probe", []int64{5}, none, false},
		{"new error", []int64{5, 6}, none, true},
		{"count stops rising", []int64{5, 6, 6}, none, false},
		{"count keeps rising", []int64{5, 6, 7}, none, true},
		{"counted from 0 after a reset", []int64{5, 0}, none, false},
		{"new error after a reset", []int64{5, 0, 1}, none, true},
		{"contained", []int64{5, 6}, 94, false},
		{"row remapped", []int64{5, 6}, 63, false},
		{"an application XID does not explain a new error", []int64{5, 6}, 31, true},
		{"count was unknown at first", []int64{Unknown, 6}, none, false},
	}
	for _, tt := range tests {
		h := NewHealth(fourGPUs(), testPolicy)
		for i, count := range tt.counts {
			now := startTime.Add(time.Duration(i) * time.Minute)
			if tt.xid != none && i == len(tt.counts)-1 {
				h.RecordXID(now, "GPU-2", tt.xid)
			}
			h.RecordProbe(now, now, "GPU-2", Probe{MemoryErrors: count})
		}
		if got := len(unhealthyIndexes(h)) > 0; got != tt.bad {
			t.Errorf("%s: unhealthy = %v, want %v: %s", tt.name, got, tt.bad, reason(h, 2))
		}
	}
}

// A memory error may leave a row to be remapped, so the GPU is probed immediately rather than at the next poll.
func TestHealth_ProbesImmediatelyAfterAMemoryError(t *testing.T) {
	for _, xid := range []uint64{63, 94} {
		h := NewHealth(fourGPUs(), testPolicy)
		h.Watch(startTime, func(string) bool { return true })
		for i := range 4 {
			h.RecordProbe(startTime, startTime, fmt.Sprintf("GPU-%d", i), Probe{})
		}
		h.RecordXID(startTime, "GPU-3", xid)
		if due := h.Due(startTime); !slices.Equal(due, []string{"GPU-3"}) {
			t.Errorf("XID %d: GPUs due for an immediate probe = %v, want GPU-3", xid, due)
		}
	}
}

// A newer probe replaces the reason from an older probe. It does not replace the reason from an XID, or downgrade a
// node-wide fault.
func TestHealth_NewerProbeReplacesTheReason(t *testing.T) {
	tests := []struct {
		name   string
		xid    uint64
		probes []Probe
		want   string
	}{
		{"probe after probe", 0, []Probe{{RemapPending: true}, {Err: errors.New("lost")}}, "not responding"},
		{"probe after XID", 119, []Probe{{RemapPending: true}}, "XID 119"},
		{"node-wide fault stays", 0, []Probe{{Action: ActionReboot}, {RemapPending: true}}, "reboot"},
	}
	for _, tt := range tests {
		h := NewHealth(fourGPUs(), testPolicy)
		if tt.xid != 0 {
			h.RecordXID(startTime, "GPU-2", tt.xid)
		}
		for i, p := range tt.probes {
			now := startTime.Add(time.Duration(i+1) * time.Minute)
			h.RecordProbe(now, now, "GPU-2", p)
		}
		if r := reason(h, 2); !strings.Contains(r, tt.want) {
			t.Errorf("%s: reason %q does not say %q", tt.name, r, tt.want)
		}
	}
}

// An unhealthy GPU returns to service after a clean probe, together with the GPUs that its fault affected.
func TestHealth_RecoversAfterCleanProbes(t *testing.T) {
	tests := []struct {
		name   string
		xid    uint64
		probes []Probe
		bad    []int // unhealthy GPUs after the probes of GPU 2
	}{
		{"clean probe", 119, []Probe{{}}, nil},
		{"still to be reset", 119, []Probe{{Action: ActionReset}}, []int{2}},
		{"reset after a failed probe", 119, []Probe{{Action: ActionReset}, {}}, nil},
		{"rows wait for a reset", 48, []Probe{{RemapPending: true}}, []int{2}},
		{"no rows left", 64, []Probe{{RemapFailed: true}}, []int{2}},
		{"no response", 119, []Probe{{Err: errors.New("lost")}}, []int{2}},
		{"the island recovers with the GPU", 74, []Probe{{}}, nil},
		{"the node recovers with the GPU", 79, []Probe{{}}, nil},
		{"the node stays unhealthy while the GPU is lost", 79, []Probe{{Err: errors.New("lost")}}, []int{0, 1, 2, 3}},
		{"probe escalates to a reboot", 119, []Probe{{Action: ActionReboot}}, []int{0, 1, 2, 3}},
		{"old driver, too few clean probes", 119, []Probe{{Action: ActionUnknown}, {Action: ActionUnknown}}, []int{2}},
		{"old driver, enough clean probes", 119, []Probe{{Action: ActionUnknown}, {Action: ActionUnknown}, {Action: ActionUnknown}}, nil},
		{"old driver, a failed probe resets the count", 119, []Probe{{Action: ActionUnknown}, {Action: ActionUnknown}, {RemapPending: true}, {Action: ActionUnknown}}, []int{2}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h := NewHealth(fourGPUs(), testPolicy)
			now := startTime
			h.RecordXID(now, "GPU-2", tt.xid)
			for _, p := range tt.probes {
				now = now.Add(time.Minute)
				h.RecordProbe(now, now, "GPU-2", p)
			}
			if got := unhealthyIndexes(h); !slices.Equal(got, tt.bad) {
				t.Errorf("unhealthy GPUs = %v, want %v", got, tt.bad)
			}
		})
	}
}

func TestHealth_ReportsMissingSpareRows(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordXID(startTime, "GPU-2", 64)
	h.RecordProbe(startTime.Add(time.Minute), startTime.Add(time.Minute), "GPU-2", Probe{RemapFailed: true})
	if r := reason(h, 2); !strings.Contains(r, "XID 64") || !strings.Contains(r, "replace the board") {
		t.Errorf("reason %q", r)
	}
}

// The probe delay after a fault doubles with each failed probe and each new fault, up to the limit.
func TestHealth_ProbeDelayBacksOff(t *testing.T) {
	h := NewHealth(fourGPUs()[:1], testPolicy)
	now := startTime
	wait := func() time.Duration {
		return h.Next(now.Add(24*time.Hour), func(string) bool { return false }).Sub(now)
	}
	h.RecordXID(now, "GPU-0", 119)
	for _, want := range []time.Duration{4, 8, 15, 15} {
		if got := wait(); got != want*time.Second {
			t.Fatalf("wait before the next probe %v, want %vs", got, int(want))
		}
		now = now.Add(wait())
		h.RecordProbe(now, now, "GPU-0", Probe{Action: ActionReset})
	}
	h.RecordProbe(now, now, "GPU-0", Probe{})
	if got := wait(); got != testPolicy.PollUnwatched {
		t.Errorf("poll interval of a healthy, unwatched GPU = %v, want %v", got, testPolicy.PollUnwatched)
	}
	h.RecordXID(now, "GPU-0", 119)
	if got := wait(); got != 8*time.Second {
		t.Errorf("wait after a second fault %v, want 8s", got)
	}
	now = now.Add(testPolicy.RepeatWindow)
	h.RecordXID(now, "GPU-0", 119)
	if got := wait(); got != 4*time.Second {
		t.Errorf("wait after a fault long after the last %v, want 4s", got)
	}
}

// A probe that started before a fault does not clear that fault.
func TestHealth_DropsStaleProbeResults(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	started := startTime
	h.RecordXID(started.Add(time.Millisecond), "GPU-0", 119)
	h.RecordProbe(started.Add(2*time.Millisecond), started, "GPU-0", Probe{})
	if got := unhealthyIndexes(h); !slices.Equal(got, []int{0}) {
		t.Errorf("unhealthy GPUs = %v, want [0]", got)
	}
}

// A GPU's own fault takes precedence over a neighbor's, and remains after the neighbor recovers.
func TestHealth_OwnFaultOutlastsANeighbors(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordXID(startTime, "GPU-0", 79)
	h.RecordXID(startTime, "GPU-3", 119)
	if r := reason(h, 3); !strings.Contains(r, "XID 119") {
		t.Errorf("reason of GPU 3 %q, want its own", r)
	}
	later := startTime.Add(time.Minute)
	h.RecordProbe(later, later, "GPU-0", Probe{})
	if got := unhealthyIndexes(h); !slices.Equal(got, []int{3}) {
		t.Errorf("unhealthy GPUs = %v, want [3]", got)
	}
}

func TestHealth_UnresponsiveFollowsTheLastProbe(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordXID(startTime, "GPU-2", 9999) // the XID's reason takes precedence over a probe's
	for _, err := range []error{errProbeTimeout, nil, nvml.ERROR_TIMEOUT} {
		h.RecordProbe(startTime, startTime, "GPU-2", Probe{Err: err, Action: ActionUnknown})
		if s := h.Statuses(); s[2].Unresponsive != (err != nil) || s[2].Failed || s[3].Unresponsive {
			t.Errorf("statuses after the probe error %v = %+v, want no failure, and only a timed-out GPU unresponsive", err, s)
		}
	}
}
