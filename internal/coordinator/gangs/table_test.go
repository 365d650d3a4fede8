package gangs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/coordinator/templates"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func emptyTable() *Table {
	s := new(step.Step)
	return NewTable(s, nil, templates.New(s), nil)
}

func addQueued(table *Table, spec gang.Spec) *Gang {
	now := time.Unix(100, 0)
	return table.Restore(new(New(spec, table.NextSeq(now), now).Record()), &spec)
}

func TestIdempotencyKey_KeptUntilAllGangsAreArchived(t *testing.T) {
	var spec gang.Spec
	spec.Submission = &gang.Submission{Key: "k"}
	table := emptyTable()
	a, b := addQueued(table, spec), addQueued(table, spec)
	table.Remove(a)
	if _, err := table.Replay([]gang.Spec{spec, spec}); !errors.Is(err, gang.ErrTerminal) {
		t.Errorf("Replay of a partly archived submission = %v, want ErrTerminal", err)
	}
	table.Remove(b)
	if table.WithKey("k") != nil {
		t.Errorf("WithKey() = %v after all gangs were archived, want nil", table.WithKey("k"))
	}
}

func TestQueueSlots_OrganizationCountsAsOneTenant(t *testing.T) {
	rules := scheduler.Config{Organizations: []scheduler.Organization{{Name: "o"}}}
	for i := range 10 {
		rules.Tenants = append(rules.Tenants, scheduler.Tenant{Name: fmt.Sprint("t", i), Organization: "o"})
	}
	table := emptyTable()
	live := make(map[string]int)
	fill := func(tenant string) (err error) {
		for {
			err = table.CheckSlots([]gang.Spec{{Tenant: tenant}}, 1000, rules)
			if err != nil {
				return err
			}
			live[tenant]++
			addQueued(table, gang.Spec{Tenant: tenant})
		}
	}
	var err error
	for _, tenant := range rules.Tenants {
		err = fill(tenant.Name)
	}
	if !errors.Is(err, gang.ErrOverloaded) || !strings.Contains(err.Error(), `organization "o"`) || table.LiveTotal() != 900 || live["t1"] < 50 {
		t.Errorf("slots per tenant = %v, total = %d, error = %v; want the organization refused at 900 slots, with at least 50 for t1", live, table.LiveTotal(), err)
	}
	if err := fill("other"); live["other"] < 90 {
		t.Errorf("a tenant outside the organization got %d slots, want at least 90; error: %v", live["other"], err)
	}
}

func TestRequestedVersions_Bounded(t *testing.T) {
	const models, versions = 1024, 8
	table := emptyTable()
	// request submits gangs for n versions, and checks that only the newest kept of them remain known.
	request := func(format string, n, kept int) {
		for i := range n {
			model := fmt.Sprintf(format, i)
			_, version := gang.SplitModel(model)
			addQueued(table, gang.Spec{Model: model, Derived: gang.Derived{Pins: gang.Pins{{Digest: version}}}})
		}
		for i := range n {
			model := fmt.Sprintf(format, i)
			if known := table.VersionDigest(model) != ""; known != (i >= n-kept) {
				t.Errorf("version %s is known = %t, want the opposite", model, known)
			}
		}
	}
	request("m%[1]d@%012[1]d", models+1, models)
	request("m1@%012d", 2*versions, versions)
	if table.VersionDigest("m2@000000000002") == "" {
		t.Error("versions of a known model evicted another model")
	}
}
