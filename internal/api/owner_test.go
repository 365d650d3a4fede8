package api

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// specStore is a scheduler that keeps the specifications of submitted gangs, and filters by them.
type specStore struct{ *fakeScheduler }

func (s specStore) Submit(ctx context.Context, specs []gang.Spec) ([]ganginfo.Status, error) {
	accepted, err := s.fakeScheduler.Submit(ctx, specs)
	for i := range accepted {
		accepted[i].Spec = &specs[i]
	}
	copy(s.gangs[len(s.gangs)-len(accepted):], accepted)
	return accepted, err
}

func (s specStore) Gangs(_ context.Context, want ganginfo.Selection) ([]ganginfo.Status, int, error) {
	var found []ganginfo.Status
	for _, g := range s.gangs {
		if g.Spec != nil && want.Matches(&g.Record) && want.MatchesSpec(g.Spec) {
			found = append(found, g)
		}
	}
	return found, len(found), nil
}

func newSpecStore(t *testing.T) *securedAgent {
	return newSecuredAgent(t, func(s *Server) { s.scheduler = specStore{s.scheduler.(*fakeScheduler)} })
}

// gangsAs sends a request with the given Gangd-User header, and returns the gangs of the response.
func (a *securedAgent) gangsAs(t *testing.T, secret, user, method, path, body string) []client.Gang {
	t.Helper()
	status, text := a.call(t, secret, method, path, body, client.UserHeader, user)
	var list client.Gangs
	if err := json.Unmarshal([]byte(text), &list); err != nil || status/100 != 2 {
		t.Fatalf("%s %s: %d %s", method, path, status, text)
	}
	return list.Gangs
}

func TestSubmit_RecordsACleanUser(t *testing.T) {
	a := newSpecStore(t)
	for sent, want := range map[string]string{
		"first@laptop":            "first@laptop",
		"":                        "",
		"a\tb\u009b2J\u202e":      "a_b_2J_",
		"not utf-8 \xff":          "not utf-8 \ufffd",
		strings.Repeat("x", 4000): strings.Repeat("x", client.MaxUserLength),
	} {
		g := a.gangsAs(t, a.acme, sent, "POST", "/v1/gangs", seaJSON)[0]
		if g.User != want || g.Spec.User != want || g.Submitter != a.records[0].ID {
			t.Errorf("sent %q: user %q and token %q, want user %q", sent, g.User, g.Submitter, want)
		}
	}
}

func TestLocalClient_RecordsNoUser(t *testing.T) {
	local := newSpecStore(t).server.LocalClient(auth.Token{ID: "nomad-job:gangs", Role: auth.Tenant, Tenant: "acme"}, "")
	accepted, err := local.Submit(t.Context(), client.GangRequest{Name: "job", Template: "ddim", GPUs: 1})
	if err != nil || accepted.Gangs[0].User != "" || accepted.Gangs[0].Submitter != "nomad-job:gangs" {
		t.Errorf("Submit = %+v, %v; want the local token as the submitter, and no user", accepted, err)
	}
}

func TestList_ByOwner(t *testing.T) {
	a := newSpecStore(t)
	submit := func(secret, user string) string {
		return a.gangsAs(t, secret, user, "POST", "/v1/gangs", seaJSON)[0].ID
	}
	first := submit(a.acme, "first@laptop")
	second := submit(a.acme, "second@laptop")
	unclaimed := submit(a.acme, "")
	foreign := submit(a.other, "first@laptop")
	a.gangs[len(a.gangs)-3].State = gang.Failed
	rerun := a.gangsAs(t, a.acme, "third@laptop", "POST", "/v1/gangs/"+second+"/rerun", "{}")[0].ID
	for _, c := range []struct{ secret, user, query, want string }{
		{a.acme, "first@laptop", "owner=me", first},
		{a.acme, "first@login", "owner=me", ""},
		{a.acme, "second@laptop", "owner=me", second},
		{a.acme, "third@laptop", "owner=me", rerun},
		{a.acme, "first@laptop", "owner=token", unclaimed},
		{a.operator, "first@laptop", "owner=me", ""},
		{a.operator, "first@laptop", "owner=token&tenant=acme", ""},
		{a.operator, "", "user=first@laptop", first + " " + foreign},
		{a.other, "", "user=second@laptop", ""},
	} {
		var ids []string
		for _, g := range a.gangsAs(t, c.secret, c.user, "GET", "/v1/gangs?"+c.query, "") {
			ids = append(ids, g.ID)
		}
		if got := strings.Join(ids, " "); got != c.want {
			t.Errorf("%s as %q: got %q, want %q", c.query, c.user, got, c.want)
		}
	}
	if status, text := a.call(t, a.acme, "GET", "/v1/gangs?owner=first", ""); status != 400 {
		t.Errorf("an unknown owner: %d %s, want 400", status, text)
	}
}

func TestCanonical_DoesNotDependOnTheUser(t *testing.T) {
	from := func(user string) string {
		return string(gang.Canonical([]gang.Spec{{Name: "train", Derived: gang.Derived{User: user}}}))
	}
	if from("ci@runner-1") != from("ci@runner-2") {
		t.Error("the idempotency digest depends on the user")
	}
}
