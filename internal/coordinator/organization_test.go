package coordinator

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestQueueSlots_OrganizationCountsAsOneTenant(t *testing.T) {
	rules := scheduler.Config{Organizations: []scheduler.Organization{{Name: "o"}}}
	for i := range 10 {
		rules.Tenants = append(rules.Tenants, scheduler.Tenant{Name: fmt.Sprint("t", i), Organization: "o"})
	}
	table := &gangTable{live: make(map[string]int)}
	fill := func(tenant string) (err error) {
		for {
			if err = table.roomFor([]gang.Spec{{Tenant: tenant}}, 1000, rules); err != nil {
				return err
			}
			table.live[tenant]++
			table.liveTotal++
		}
	}
	var err error
	for _, tenant := range rules.Tenants {
		err = fill(tenant.Name)
	}
	if !errors.Is(err, gang.ErrOverloaded) || !strings.Contains(err.Error(), `organization "o"`) || table.liveTotal != 900 || table.live["t1"] < 50 {
		t.Errorf("slots %v, %d in all; refused with %v", table.live, table.liveTotal, err)
	}
	if err := fill("other"); table.live["other"] < 90 {
		t.Errorf("another tenant gets %d slots: %v", table.live["other"], err)
	}
}

func TestConditions_NameTheOrganization(t *testing.T) {
	w := ready(t, 1, 1, 8)
	w.submit(simSpec(8, 8))
	id := w.submit(simSpec(8, 8))
	w.editRules = func(rules *scheduler.Config) {
		rules.Organizations = []scheduler.Organization{{Name: "o", MaxGPUs: 4}, {Name: "p", Guaranteed: 9}}
		rules.Tenants = []scheduler.Tenant{{Name: "default", Organization: "o"}, {Name: "a", Organization: "p", Guaranteed: 2}}
	}
	w.failOver()
	w.wantWaitReason(id, gang.CodeQuota, "organization o now has max_gpus = 4")
	w.wantProblem("organization o has max_gpus = 4", string(id))
	w.wantProblem("guaranteed 9", "8")
}
