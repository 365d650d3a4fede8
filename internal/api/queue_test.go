package api

import (
	"slices"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestQueueAndClusterRoutes_ReturnExpectedStatuses(t *testing.T) {
	s := &fakeScheduler{gangs: []ganginfo.Status{
		{Record: gang.Record{Version: 1, ID: "sea-00000000", State: gang.Queued}},
		{Record: gang.Record{Version: 1, ID: "lake-00000000", State: gang.Running}},
	}}
	s.quarantined = []ganginfo.QuarantineStatus{{Quarantine: gang.Quarantine{UUID: "GPU-1"}}}
	url := serve(t, s, nil).URL
	for _, c := range []struct {
		method, path, body string
		status             int
		code               string
	}{
		{"POST", "/v1/gangs/sea-00000000/hold", "", 200, ""},
		{"POST", "/v1/gangs/sea-00000000/release", "", 200, ""},
		{"POST", "/v1/gangs/lake-00000000/hold", "", 409, client.CodeNotWaiting},
		{"POST", "/v1/gangs/moon-00000000/hold", "", 404, client.CodeNotFound},
		{"POST", "/v1/gangs/moon/hold", "", 400, "invalid_parameter"},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"before":"hill-00000000"}`, 200, ""},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"to":"last"}`, 200, ""},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"to":"first"}`, 200, ""},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"to":"top"}`, 400, "invalid_parameter"},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"to":"last","before":"hill-00000000"}`, 400, "invalid_parameter"},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"before":"../x"}`, 400, "invalid_parameter"},
		{"POST", "/v1/gangs/sea-00000000/reorder", `{"after":"x"}`, 400, client.CodeUnreadable},
		{"POST", "/v1/gangs/sea-00000000/reorder", ``, 400, client.CodeUnreadable},
		{"GET", "/v1/gangs/sea-00000000/explain", "", 200, ""},
		{"GET", "/v1/gangs/moon-00000000/explain", "", 404, client.CodeNotFound},
		{"GET", "/v1/shares", "", 200, ""},
		{"GET", "/v1/maintenance", "", 200, ""},
		{"PUT", "/v1/maintenance/night", `{"from_ms":1,"until_ms":2,"nodes":["n"]}`, 200, ""},
		{"PUT", "/v1/maintenance/night", `{"name":"day","from_ms":1,"until_ms":2}`, 400, "invalid_parameter"},
		{"PUT", "/v1/maintenance/night", `{"from":1}`, 400, client.CodeUnreadable},
		{"PUT", "/v1/maintenance/night", `{"from_ms":2,"until_ms":1}`, 422, "refused"},
		{"DELETE", "/v1/maintenance/night", "", 200, ""},
		{"DELETE", "/v1/maintenance/night", "", 404, client.CodeNotFound},
		{"POST", "/v1/maintenance/night", "", 405, "method_not_allowed"},
		{"GET", "/v1/pools", "", 200, ""},
		{"GET", "/v1/quarantine", "", 200, ""},
		{"DELETE", "/v1/quarantine/GPU-1", "", 200, ""},
		{"DELETE", "/v1/quarantine/GPU-1", "", 404, client.CodeNotFound},
	} {
		response, body := call(t, c.method, url+c.path, "application/json", c.body)
		code := ""
		if response.StatusCode >= 400 {
			code = decodeError(t, body).Code
		}
		if response.StatusCode != c.status || code != c.code {
			t.Errorf("%s %s %s: %d %s, want %d %s", c.method, c.path, c.body, response.StatusCode, body, c.status, c.code)
		}
	}
	if want := []string{"sea-00000000 hill-00000000 false", "sea-00000000  true", "sea-00000000  false"}; !slices.Equal(s.reorders, want) {
		t.Errorf("Reorder calls (ID, before, last) = %q, want %q", s.reorders, want)
	}
	if s.gangs[0].Held {
		t.Error("the gang is still held after its release")
	}
}
