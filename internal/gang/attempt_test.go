package gang

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func testAttempt(n, members int) Attempt {
	a := Attempt{N: n, Decided: 1790000000000, Started: 1790000001000, Ended: 1790000002000, Why: strings.Repeat("w", 500)}
	for i := range members {
		a.Members = append(a.Members, AttemptMember{
			Member: i, Node: fmt.Sprintf("%08d-aaaa-bbbb-cccc-0123456789ab", i), NodeName: fmt.Sprintf("gpu-server-%04d", i),
			Allocation: fmt.Sprintf("%08d-dddd-eeee-ffff-0123456789ab", i),
		})
	}
	return a
}

// A record stays well within the size of a transaction, however often the gang restarts and however many members it has.
func TestAddAttempt_BoundsTheRecordSize(t *testing.T) {
	const budget = 24 << 10
	for _, members := range []int{128, MaxGPUs} {
		r := queuedRecord()
		r.State = Running
		for i := range members {
			r.Members = append(r.Members, Member{
				Node: fmt.Sprintf("%08d-aaaa-bbbb-cccc-0123456789ab", i), GPUs: []int{0, 1, 2, 3, 4, 5, 6, 7}, Lane: SealKey("").Installation().LaneID(r.ID, r.Fence, 1, i),
			})
		}
		bytesWithoutAttempts := len(Encode(r))
		for n := 1; n <= 100; n++ {
			r.Attempt = n
			r.AddAttempt(testAttempt(n, members))
		}
		if len(r.Attempts) != MaxAttempts || r.Attempts[0].N != 93 || len(r.Attempts[0].Members) != MaxAttemptMembers {
			t.Errorf("kept %d attempts, starting at attempt %d with %d members; want MaxAttempts, 93 and MaxAttemptMembers", len(r.Attempts), r.Attempts[0].N, len(r.Attempts[0].Members))
		}
		totalBytes := len(Encode(r))
		if totalBytes-bytesWithoutAttempts > budget {
			t.Errorf("the attempts of %d members take %d bytes, the budget is %d", members, totalBytes-bytesWithoutAttempts, budget)
		}
		if members == 128 && totalBytes > MaxBatchBytes/4 {
			t.Errorf("a record of 128 members has %d bytes, which is too much for a batch of %d", totalBytes, MaxBatchBytes)
		}
		if totalBytes > MaxBatchBytes {
			t.Errorf("a record of %d members has %d bytes, which is too much for a batch of %d", members, totalBytes, MaxBatchBytes)
		}
	}
}

func TestAddAttempt_ReplacesTheSameAttempt(t *testing.T) {
	r := Record{Attempt: 2}
	r.AddAttempt(testAttempt(1, 1))
	if r.EndedAttempt() != nil || r.EndedAttempt().Allocation(0) != "" {
		t.Errorf("EndedAttempt() = %+v during the current attempt, want nil", r.EndedAttempt())
	}
	r.AddAttempt(testAttempt(2, 2))
	before := r.Attempts
	replacement := testAttempt(2, 2)
	replacement.Why = "now it is known"
	slices.Reverse(replacement.Members)
	r.AddAttempt(replacement)
	if len(r.Attempts) != 2 || r.EndedAttempt().Why != replacement.Why || r.EndedAttempt().Members[0].Member != 1 {
		t.Errorf("attempts = %+v, want two, with the second one replaced", r.Attempts)
	}
	if got := r.EndedAttempt().Allocation(1); got != replacement.Members[0].Allocation {
		t.Errorf("Allocation(1) = %q, want member 1's allocation", got)
	}
	if before[1].Why == replacement.Why {
		t.Error("AddAttempt modified an earlier copy of the record")
	}
}
