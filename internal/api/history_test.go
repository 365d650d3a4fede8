package api

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// archivedGangs is a History without idempotency keys.
type archivedGangs []ganginfo.Status

func (a archivedGangs) List(_ context.Context, want ganginfo.Selection, _ *ganginfo.Cursor) (page ganginfo.ArchivePage, _ error) {
	for _, g := range a {
		if want.Matches(&g.Record) {
			page.Gangs = append(page.Gangs, g)
		}
	}
	return page, nil
}

func (archivedGangs) Replay(context.Context, []gang.Spec) ([]ganginfo.Status, error) { return nil, nil }

func TestList_ATenantSeesOnlyItsOwnArchivedGangs(t *testing.T) {
	a := newSecuredAgentWith(t, Options{History: archivedGangs{
		{Record: gang.Record{ID: "mine-00000001", Tenant: "acme", State: gang.Failed}},
		{Record: gang.Record{ID: "private-00000002", Tenant: "other", State: gang.Succeeded}},
	}})
	for _, c := range []struct {
		secret, query string
		mine, private bool
	}{{a.acme, "", true, false}, {a.acme, "?tenant=other", false, false}, {a.acme, "?name=private", false, false}, {a.operator, "", true, true}} {
		status, body := a.call(t, c.secret, "GET", "/v1/gangs"+c.query, "")
		if status != http.StatusOK || strings.Contains(body, "mine-") != c.mine || strings.Contains(body, "private-") != c.private {
			t.Errorf("%q: %d %s, want exactly the gangs that the caller may see", c.query, status, body)
		}
	}
}

func TestList_RejectsInvalidHistoryParameters(t *testing.T) {
	url := serve(t, new(fakeScheduler), nil).URL
	for _, query := range []string{"label=run", "label=a%20b=1", "label=a=1&label=a=2", "group=tenants", "archived=no"} {
		name, _, _ := strings.Cut(query, "=")
		if response, body := call(t, "GET", url+"/v1/gangs?"+query, "", ""); response.StatusCode != http.StatusBadRequest || !strings.Contains(body, `"param":"`+name) {
			t.Errorf("%s: %s, want 400 that names the parameter", query, body)
		}
	}
}
