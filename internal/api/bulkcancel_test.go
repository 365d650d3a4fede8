package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestBulkCancelStaysWithinTheTenant(t *testing.T) {
	a := newSecuredAgent(t)
	status, body := a.call(t, a.acme, "POST", "/v1/gangs/cancel", fmt.Sprintf(`{"ids": [%q, %q, %q]}`, ours, theirs, missing))
	if status != 200 || strings.Count(body, `"code":"not_found","error":"no such gang"`) != 2 {
		t.Errorf("%d %s", status, body)
	}
	if !cancelOrdered(a.gangs[0]) || a.gangs[1].State != gang.Queued {
		t.Errorf("gangs: %+v", a.gangs)
	}
}

func TestBulkCancelValidatesEveryIDFirst(t *testing.T) {
	a := newSecuredAgent(t)
	for _, ids := range [][]gang.ID{{}, {ours, "ours"}, slices.Repeat([]gang.ID{ours}, client.MaxCancelIDs+1)} {
		if status, body := a.call(t, a.acme, "POST", "/v1/gangs/cancel", fmt.Sprintf(`{"ids": %s}`, gang.Encode(ids))); status != 400 || cancelOrdered(a.gangs[0]) {
			t.Errorf("%d IDs: %d %s", len(ids), status, body)
		}
	}
}
