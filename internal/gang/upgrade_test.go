package gang

import (
	"errors"
	"slices"
	"testing"
)

func roundTrip(t *testing.T, r Record) *Record {
	t.Helper()
	r.Version = SchemaVersion
	r.ID = "sea-00000000"
	r.State = Failed
	r.GPUs = 1
	decoded, err := DecodeRecord(RecordKey(r.ID), Encode(r))
	if err != nil {
		t.Fatal(err)
	}
	return decoded
}

// Release 0.1 stored reasons that name the gang which took the resources. That gang may belong to another tenant, so
// decoding removes its ID from the reason. The ID stays in Attempt.For.
func TestDecode_RemovesIDsOfCompetingGangsFromReasons(t *testing.T) {
	for _, c := range []struct{ stored, want string }{
		{"preempted, to make room for gang theirs-00000000 (tier interactive, 8 GPUs)", "preempted, to make room for another gang (tier interactive, 8 GPUs)"},
		{"lane x on n runs attempt 2 of gang theirs-00000000, and nobody ordered that", "lane x on n runs attempt 2 of another gang, and nobody ordered that"},
		{"its CPU and memory are wanted for gang theirs-00000000", "its CPU and memory are wanted for another gang"},
		// The size limit of a reason has truncated this ID.
		{"member 0 on n was lost: its GPUs are wanted for gang theirs-000", "member 0 on n was lost: its GPUs are wanted for another gang"},
		// The ID of a dependency is kept.
		{"rank 3: cannot read the output of gang draft-00000000", "rank 3: cannot read the output of gang draft-00000000"},
	} {
		r := roundTrip(t, Record{Why: c.stored, Attempts: []Attempt{{N: 1, Why: c.stored, For: "theirs-00000000"}}})
		if a := r.Attempts[0]; r.Why != c.want || a.Why != c.want || a.For != "theirs-00000000" {
			t.Errorf("the gang's reason is %q and its attempt is %+v; want the reason %q in both, and For unchanged", r.Why, a, c.want)
		}
		stored := Lane{Version: SchemaVersion, ID: "lane", State: LaneClosed, Node: "n", GPUs: []int{0}, Why: c.stored}
		lane, err := DecodeLane(LaneKey(stored.Node, stored.ID), Encode(stored))
		if err != nil || lane.Why != c.want {
			t.Errorf("the lane has %q and error %v, want %q", lane.Why, err, c.want)
		}
	}
}

func TestDecode_CountsTheOmittedMembersOfTheLastAttempt(t *testing.T) {
	kept := make([]AttemptMember, MaxAttemptMembers)
	r := roundTrip(t, Record{
		Attempt:  2,
		Members:  slices.Repeat(Placement{{Node: "n", GPUs: []int{0}}}, MaxAttemptMembers+4),
		Attempts: []Attempt{{N: 1, Members: kept}, {N: 2, Members: kept}},
	})
	if first, last := r.Attempts[0].OmittedMembers, r.Attempts[1].OmittedMembers; first != 0 || last != 4 {
		t.Errorf("the attempts omit %d and %d members, want 0 and 4", first, last)
	}
}

func TestDecode_ReadsGangsOfVersions1To3(t *testing.T) {
	for version := 1; version <= 4; version++ {
		r := Record{Version: version, ID: "sea-00000000", State: Queued, GPUs: 1}
		_, err := DecodeRecord(RecordKey(r.ID), Encode(r))
		var want error
		if version > 3 {
			want = ErrNewerSchema
		}
		if !errors.Is(err, want) {
			t.Errorf("version %d: error = %v, want %v", version, err, want)
		}
	}
}
