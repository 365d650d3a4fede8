package api

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestTenantsSeeNoOtherTenantsGangs(t *testing.T) {
	a := newGuarded(t)
	stored := &a.gangs[0]
	stored.SetWait(&gang.WaitReason{Code: gang.CodeVictims, BlockedBy: theirs, Victims: []gang.ID{theirs, ours, fresh},
		Blocker: gang.Blocker{ID: theirs, Protection: gang.ProtectedMinRun, ForMillis: 3_600_000}})
	stored.Attempts = []gang.Attempt{{N: 1, For: fresh}, {N: 2, For: theirs}, {N: 3, For: ours}}
	original, last := gang.Encode(stored), *stored
	check := func(route string, g client.Gang, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", route, err)
		}
		body := string(gang.Encode(g))
		if strings.Contains(body, string(theirs)) || strings.Contains(body, string(fresh)) {
			t.Errorf("%s reveals another tenant's gang: %s", route, body)
		}
		if g.Code != client.WaitVictims || !slices.Equal(g.Wait.Victims, []string{string(ours)}) || g.Attempts[2].For != string(ours) {
			t.Errorf("%s hides the tenant's own gang: %s", route, body)
		}
	}

	c, ctx, id := a.client(t, a.acme), t.Context(), string(ours)
	g, err := c.Gang(ctx, id)
	check("get", g, err)
	explained, err := c.Explain(ctx, id)
	check("explain", explained.Gang, err)
	list, err := c.Gangs(ctx, client.GangFilter{})
	if err != nil {
		t.Fatal(err)
	}
	check("list", list.Gangs[0], nil)
	g, err = c.Release(ctx, id)
	check("release", g, err)
	last.State = gang.Cancelled
	go func() { a.watch <- last }()
	g, err = c.Wait(ctx, id)
	check("events", g, err)

	if g, err := a.client(t, a.operator).Gang(ctx, id); err != nil || g.Wait.BlockedBy != string(theirs) || g.Wait.Blocker.ID != string(theirs) || g.Attempts[1].For != string(theirs) {
		t.Errorf("an operator gets %s, %v", gang.Encode(g), err)
	}
	if !bytes.Equal(gang.Encode(stored), original) {
		t.Errorf("redaction changed the record: %s", gang.Encode(stored))
	}
}

// The inputs are worded as the first release stored them.
func TestLegacyStopReasonsAreRedacted(t *testing.T) {
	a := newGuarded(t)
	for _, tc := range []struct{ why, hidden string }{
		{"preempted, to make room for gang theirs-00000000 (tier interactive, 8 GPUs)", "gang theirs-00000000"},
		{"stopped to run on 8 GPUs, to make room for gang archived-11111111 (tier production, 8 GPUs)", "gang archived-11111111"},
		{"lane x on n runs attempt 2 of gang theirs-00000000, and nobody ordered that as far as Consul knows", "gang theirs-00000000"},
		{"member 0 on n was lost: its GPUs are wanted for gang theirs-000", "gang theirs-000"},
		{"preempted, to make room for gang ours-00000000 (tier interactive, 8 GPUs)", ""},
		{"rank 3: cannot read model-00000001.safetensors", ""},
	} {
		want := tc.why
		if tc.hidden != "" {
			want = strings.Replace(want, tc.hidden, "another gang", 1)
		}
		a.gangs[0].Why, a.gangs[0].Attempts = tc.why, []gang.Attempt{{Why: tc.why}}
		a.gangs[0].SetWait(&gang.WaitReason{Code: gang.CodeBackoff, Detail: tc.why})
		_, body := a.call(t, a.acme, "GET", "/v1/gangs/"+string(ours), "")
		var g client.Gang
		if err := json.Unmarshal([]byte(body), &g); err != nil {
			t.Fatal(err)
		}
		if g.Why != want || g.Attempts[0].Why != want || g.Reason != want || g.Wait.Detail != want {
			t.Errorf("got %s, want every reason to be %q", body, want)
		}
	}
}
