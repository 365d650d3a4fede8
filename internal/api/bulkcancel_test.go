package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

func TestBulkCancel_StaysWithinTheTenant(t *testing.T) {
	a := newSecuredAgent(t)
	status, body := a.call(t, a.acme, "POST", "/v1/gangs/cancel", fmt.Sprintf(`{"ids": [%q, %q, %q]}`, ourGang, theirGang, missingGang))
	if status != 200 || strings.Count(body, `"code":"not_found","error":"no such gang"`) != 2 {
		t.Errorf("response = %d %s, want 200 with not_found for the other tenant's gang and the missing one", status, body)
	}
	if !isCancelRequested(a.gangs[0]) || a.gangs[1].State != gang.Queued {
		t.Errorf("gangs = %+v, want only the caller's own cancelled", a.gangs)
	}
}

func TestBulkCancel_ValidatesEveryIDFirst(t *testing.T) {
	a := newSecuredAgent(t)
	for _, ids := range [][]gang.ID{{}, {ourGang, "ours"}, slices.Repeat([]gang.ID{ourGang}, client.MaxCancelIDs+1)} {
		if status, body := a.call(t, a.acme, "POST", "/v1/gangs/cancel", fmt.Sprintf(`{"ids": %s}`, gang.Encode(ids))); status != 400 || isCancelRequested(a.gangs[0]) {
			t.Errorf("%d IDs: response = %d %s, want 400 and nothing cancelled", len(ids), status, body)
		}
	}
}
