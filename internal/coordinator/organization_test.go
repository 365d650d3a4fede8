package coordinator

import (
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/scheduler"
)

func TestConditions_NameTheOrganization(t *testing.T) {
	w := readyWorld(t, 1, 1, 8)
	w.submit(simSpec(8, 8))
	id := w.submit(simSpec(8, 8))
	w.editRules = func(rules *scheduler.Config) {
		rules.Organizations = []scheduler.Organization{{Name: "o", MaxGPUs: 4}, {Name: "p", Guaranteed: 9}}
		rules.Tenants = []scheduler.Tenant{{Name: "default", Organization: "o"}, {Name: "a", Organization: "p", Guaranteed: 2}}
	}
	w.failOver()
	w.wantWaitReason(id, client.WaitQuota, "organization o now has max_gpus = 4")
	w.wantProblem("organization o has max_gpus = 4", string(id))
	w.wantProblem("guaranteed 9", "8")
}
