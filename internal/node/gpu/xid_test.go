package gpu

import (
	"slices"
	"testing"
)

func TestHealth_HarmlessXIDsLeaveGPUHealthy(t *testing.T) {
	for _, span := range [][2]uint64{
		{25, 25}, {37, 41}, {60, 60}, {66, 72}, {75, 77}, {80, 80}, {82, 86}, {88, 89},
		{93, 93}, {96, 107}, {126, 135}, {139, 139}, {141, 141}, {152, 153},
	} {
		for xid := span[0]; xid <= span[1]; xid++ {
			h := NewHealth(fourGPUs(), testPolicy)
			h.RecordXID(startTime, "GPU-2", xid)
			if unhealthyIndexes(h) != nil {
				t.Errorf("XID %d: unhealthy GPUs = %v, want none", xid, unhealthyIndexes(h))
			}
		}
	}
}

func TestHealth_AmbiguousXIDsFailGPUOnlyWhenConfirmed(t *testing.T) {
	reset := Probe{Action: ActionReset}
	remap := Probe{RemapPending: true}
	for _, tc := range []struct {
		events []any // XIDs and probes of GPU 2
		failed []int
	}{
		{[]any{9999}, nil},
		{[]any{145}, nil},
		{[]any{145, remap}, nil},
		{[]any{74}, []int{2, 3}},
		{[]any{9999, reset}, []int{2}},
		{[]any{reset, 9999}, []int{2}},
		{[]any{9999, 119}, []int{2}},
		{[]any{145, reset}, []int{2, 3}},
		{[]any{119, 145}, []int{2, 3}},
		{[]any{145, 74}, []int{2, 3}},
	} {
		h := NewHealth(fourGPUs(), testPolicy)
		for _, event := range tc.events {
			switch e := event.(type) {
			case int:
				h.RecordXID(startTime, "GPU-2", uint64(e))
			case Probe:
				h.RecordProbe(startTime, startTime, "GPU-2", e)
			}
		}
		var failed []int
		for _, s := range h.Statuses() {
			if s.Failed {
				failed = append(failed, s.GPU.Index)
			}
		}
		if !slices.Equal(failed, tc.failed) || !slices.Contains(unhealthyIndexes(h), 2) {
			t.Errorf("%v: failed %v, want %v; unhealthy %v", tc.events, failed, tc.failed, unhealthyIndexes(h))
		}
	}
}

func TestHealth_MinorFaultDoesNotHideFatalPeerFault(t *testing.T) {
	h := NewHealth(fourGPUs(), testPolicy)
	h.RecordProbe(startTime, startTime, "GPU-0", Probe{RemapPending: true})
	h.RecordXID(startTime, "GPU-2", xidOffTheBus)
	if s := h.Statuses()[0]; !s.Failed {
		t.Errorf("GPU 0 = %+v, want it failed", s)
	}
}
