package api

import (
	"context"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (s *fakeScheduler) Overview(context.Context) (out ganginfo.Overview, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gangs {
		out.Gangs = append(out.Gangs, ganginfo.Summary{ID: g.ID, State: g.State, Tenant: g.Tenant, GPUs: g.GPUs, Why: g.Why})
	}
	return out, s.fail
}

func (s *fakeScheduler) Conditions(context.Context) ([]ganginfo.Condition, error) {
	return []ganginfo.Condition{{Where: "gangd", Problem: "gang " + string(theirGang) + " cannot start"}}, s.fail
}

func (s *fakeScheduler) StartQuarantine(_ context.Context, uuid, why string) error {
	s.quarantined = append(s.quarantined, ganginfo.QuarantineStatus{Quarantine: gang.Quarantine{UUID: uuid, Why: why, Manual: true}})
	return s.fail
}

func TestConsoleIdentity_DescribesTheCallerWithoutItsSecret(t *testing.T) {
	a := newSecuredAgent(t)
	for secret, want := range map[string]string{a.acme: `"tenant":"acme"`, a.other: `"tenant":"other"`, a.operator: `"role":"operator"`} {
		if status, body := a.call(t, secret, "GET", "/v1/console/identity", ""); status != 200 || !strings.Contains(body, want) || strings.Contains(body, secret) {
			t.Errorf("%d %s, want %s", status, body, want)
		}
	}
}

func TestConsole_ShowsATenantOnlyItsOwnWork(t *testing.T) {
	a := newSecuredAgent(t)
	a.quarantined = []ganginfo.QuarantineStatus{{Quarantine: gang.Quarantine{UUID: "GPU-1", Gang: theirGang}}}
	for path, want := range map[string]string{
		"summary": `"pending":1,`, "gangs": string(ourGang), "gangs?tenant=other": `"total":0`, "gangs?search=theirs": `"total":0`,
	} {
		status, body := a.call(t, a.acme, "GET", "/v1/console/"+path, "")
		if status != 200 || !strings.Contains(body, want) || strings.Contains(body, string(theirGang)) || strings.Contains(body, `"name":"a"`) {
			t.Errorf("%s for a tenant: %d %s, want only the tenant's own work", path, status, body)
		}
		if _, body := a.call(t, a.operator, "GET", "/v1/console/"+path, ""); !strings.Contains(body, string(theirGang)) {
			t.Errorf("%s for an operator: %s, want it to include the other tenant's gang", path, body)
		}
	}
}

func TestConsole_ValidatesParameters(t *testing.T) {
	a := newSecuredAgent(t)
	for path, want := range map[string]int{"map": 200, "gangs?page=9": 200, "gangs?page=0": 400, "gangs?phase=soon": 400, "nodes/none": 404} {
		if status, body := a.call(t, a.operator, "GET", "/v1/console/"+path, ""); status != want {
			t.Errorf("%s: got %d, want %d: %s", path, status, want, body)
		}
	}
}

func TestQuarantine_OperatorCanStartOne(t *testing.T) {
	a := newSecuredAgent(t)
	if status, body := a.call(t, a.operator, "PUT", "/v1/quarantine/GPU-1", `{"why": "fan noise"}`); status != 200 || !strings.Contains(body, `"why":"fan noise"`) {
		t.Errorf("response = %d %s, want 200 with the quarantine", status, body)
	}
}
