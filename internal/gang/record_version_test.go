package gang

import "testing"

// Release 3bb55ab6 leads unless a record has a version above 2.
func TestRecordVersion_CoversWhatTheReleaseWouldIgnore(t *testing.T) {
	for name, spec := range map[string]Spec{
		"members_per_node":   {MembersPerNode: 2},
		"end_with_member_0":  {EndWithMemberZero: true},
		"layers":             {Derived: Derived{Pins: Pins{{Kind: PinImage, Layered: true}}}},
		"container user":     {Overrides: &Overrides{Image: "debian", Jobspec: &Jobspec{User: "root"}}},
		"marker":             {Checkpoint: &Checkpoint{CheckpointOptions: CheckpointOptions{Marker: "done"}}},
		"array index":        {Overrides: &Overrides{Jobspec: &Jobspec{IndexFromArray: true}}},
		"exec driver":        {Overrides: &Overrides{Jobspec: &Jobspec{Chroot: true}}},
		"kill_signal":        {Overrides: &Overrides{Jobspec: &Jobspec{KillSignal: "SIGINT"}}},
		"kill_timeout":       {Overrides: &Overrides{Jobspec: &Jobspec{KillTimeoutMillis: 1}}},
		"alloc/data":         {Overrides: &Overrides{Jobspec: &Jobspec{}, Args: []string{"../alloc/data"}}},
		"access_mode":        {Overrides: &Overrides{Volumes: []Volume{{Source: "a", AccessMode: AccessSingleWriter}}}},
		"volume destination": {Overrides: &Overrides{Volumes: []Volume{{Source: "a", Destination: "/data"}}}},
	} {
		if got := spec.RecordVersion(); got != 3 {
			t.Errorf("%s: got version %d, want 3", name, got)
		}
	}
}
