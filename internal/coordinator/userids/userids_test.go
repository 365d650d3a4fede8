package userids

import (
	"fmt"
	"testing"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

func TestTable_SkipsTakenIDsAndSurvivesRestore(t *testing.T) {
	preferred, _ := New(new(writeset.Set)).Assign("acme")
	taken, _, _ := preferred.IDs()
	var writes writeset.Set
	table := New(&writes)
	table.Restore([]*Record{{ID: taken, Tenant: "globex"}})
	user, created := table.Assign("acme")
	if uid, _, _ := user.IDs(); !created || uid == taken || !gang.IsAssignedID(uid) {
		t.Fatalf("assigned %s, want a new ID other than globex's %d", user, taken)
	}

	_, batches := writes.TakeBatches()
	stored, err := Decode(batches[0][0].Key, batches[0][0].Value)
	if err != nil {
		t.Fatal(err)
	}
	next := New(new(writeset.Set))
	next.Restore([]*Record{stored})
	if again, created := next.Assign("acme"); again != user || created {
		t.Errorf("after a restore: %s, want %s", again, user)
	}
}

func TestTable_RefusesOnlyNewTenantsWhenFull(t *testing.T) {
	table := New(new(writeset.Set))
	for i := range MaxTenants {
		table.Restore([]*Record{{ID: gang.FirstAssignedID + i, Tenant: fmt.Sprint("t", i)}})
	}
	if table.Check("t1") != nil || table.Check("new") == nil {
		t.Errorf("Check() = %v for a known tenant and %v for a new one, want only the new one refused", table.Check("t1"), table.Check("new"))
	}
}

func TestTable_RangesAreDisjointUntilExhausted(t *testing.T) {
	table := New(new(writeset.Set))
	seen := make(map[uint32]bool)
	for i := 0; table.CheckRange(fmt.Sprint("t", i), 0) == nil; i++ {
		first, _ := table.AssignRange(fmt.Sprint("t", i))
		if seen[first] || first%65536 != 0 || first <= 1<<31 || uint64(first)+65535 >= 1<<32-2 {
			t.Fatalf("tenant %d got the range at %d, which is taken, unaligned or out of bounds", i, first)
		}
		seen[first] = true
	}
	if err := table.CheckRange("t0", 0); len(seen) != 32766 || err != nil {
		t.Errorf("assigned %d ranges, and CheckRange() = %v for a known tenant; want 32766 and nil", len(seen), err)
	}
}
