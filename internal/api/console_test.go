package api

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func (s *fakeScheduler) Overview(context.Context) (out ganginfo.Overview, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.gangs {
		out.Gangs = append(out.Gangs, ganginfo.Summary{
			ID: g.ID, State: g.State, Tenant: g.Tenant, GPUs: g.GPUs, Spec: g.Spec, Attempt: g.Attempt, Why: g.Why, Reason: g.Reason, Wait: g.Wait, Interrupted: g.Times.Queued,
		})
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

func TestConsoleGangs_ShowEachCallerWhatItsListShows(t *testing.T) {
	wait := &ganginfo.WaitReason{Code: client.WaitVictims, Detail: "waiting for GPUs", Victims: []gang.ID{theirGang}, StartsInMillis: 5000}
	wait.Blocker.Guessed = true
	for name, c := range map[string]struct {
		state               gang.State
		wait                *ganginfo.WaitReason
		reason, lastAttempt string
	}{
		"running again": {gang.Running, nil, "last attempt ended: preempted", ""},
		"stopping":      {gang.Preempting, nil, "preempted", ""},
		"waiting":       {gang.Queued, wait, "(a guess", "last attempt ended: preempted"},
	} {
		t.Run(name, func(t *testing.T) {
			a := newSecuredAgent(t)
			g := &a.gangs[0]
			g.State = c.state
			g.Attempt = 2
			g.Why = "preempted"
			g.Times.Queued = 1
			g.Spec = &gang.Spec{Overrides: &gang.Overrides{Command: "private"}}
			if c.wait != nil {
				g.SetWait(c.wait)
			}
			for _, secret := range []string{a.operator, a.acme, a.newViewerSecret()} {
				want, err := a.client(t, secret).Gang(t.Context(), string(ourGang))
				_, body := a.call(t, secret, "GET", "/v1/console/gangs?phase=restarted", "")
				var page ConsoleGangs
				if err := errors.Join(err, json.Unmarshal([]byte(body), &page)); err != nil || len(page.Gangs) != 1 {
					t.Fatalf("%s: %v, want one row", body, err)
				}
				row := page.Gangs[0]
				if row.Reason != want.StatusDescription || !strings.Contains(row.Reason, c.reason) || row.LastAttempt != c.lastAttempt || row.Attempt != 2 || row.Command != want.Command {
					t.Errorf("the row is %s, but the gang has the description %q and the command %q", body, want.StatusDescription, want.Command)
				}
			}
		})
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
