package api

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestRedact_HidesOtherTenantsGangs(t *testing.T) {
	a := newSecuredAgent(t)
	stored := &a.gangs[0]
	stored.SetWait(&ganginfo.WaitReason{Code: client.WaitVictims, BlockedBy: theirGang, Victims: []gang.ID{theirGang, ourGang, missingGang},
		Blocker: ganginfo.Blocker{ID: theirGang, Protection: ganginfo.ProtectedMinRun, ForMillis: 3_600_000}})
	stored.Attempts = []gang.Attempt{{N: 1, For: missingGang}, {N: 2, For: theirGang}, {N: 3, For: ourGang}}
	original := gang.Encode(stored)
	last := *stored
	check := func(route string, g client.Gang, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", route, err)
		}
		body := string(gang.Encode(g))
		if strings.Contains(body, string(theirGang)) || strings.Contains(body, string(missingGang)) {
			t.Errorf("%s reveals another tenant's gang: %s", route, body)
		}
		if g.Code != client.WaitVictims || !slices.Equal(g.Wait.Victims, []string{string(ourGang)}) || g.Attempts[2].For != string(ourGang) {
			t.Errorf("%s hides the tenant's own gang: %s", route, body)
		}
	}

	c := a.client(t, a.acme)
	ctx := t.Context()
	id := string(ourGang)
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

	if g, err := a.client(t, a.operator).Gang(ctx, id); err != nil || g.Wait.BlockedBy != string(theirGang) || g.Wait.Blocker.ID != string(theirGang) || g.Attempts[1].For != string(theirGang) {
		t.Errorf("an operator got %s, %v; want the gang unredacted", gang.Encode(g), err)
	}
	if !bytes.Equal(gang.Encode(stored), original) {
		t.Errorf("redaction changed the record: %s", gang.Encode(stored))
	}
}
