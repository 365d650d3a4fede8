package api

import (
	"net/http"
	"testing"

	"github.com/coder/websocket"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestForward_Refusals(t *testing.T) {
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{seaIn(gang.Queued)}}, nil).URL + "/v1/gangs/" + string(sea) + "/forward?"
	upgrade := []string{"Upgrade", "websocket"}
	for _, c := range []struct {
		query   string
		headers []string
		status  int
	}{
		{"port=6006", upgrade, http.StatusConflict},
		{"port=6006", append(upgrade, "Origin", "http://localhost:1"), http.StatusForbidden},
		{"", upgrade, http.StatusBadRequest},
		{"port=0", upgrade, http.StatusBadRequest},
		{"port=71542", upgrade, http.StatusBadRequest},
		{"port=6006&command=id", upgrade, http.StatusBadRequest},
	} {
		if response, body := call(t, "GET", url+c.query, "", "", c.headers...); response.StatusCode != c.status {
			t.Errorf("%q with %q: got %d, want %d: %s", c.query, c.headers, response.StatusCode, c.status, body)
		}
	}
}

func TestForward_DoesNotUseExecSlots(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Execs: echoLane{}})
	a.gangs[0].State = gang.Running
	a.gangs[0].Lanes = []client.MemberStatus{{LaneState: string(gang.LaneBusy)}}
	open := func(route string) (status int) {
		options := &websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer " + a.acme}}}
		conn, response, err := websocket.Dial(t.Context(), a.url+"/v1/gangs/"+string(ourGang)+route, options)
		if response == nil {
			t.Fatal(err)
		}
		if err == nil {
			t.Cleanup(func() { conn.CloseNow() })
		}
		return response.StatusCode
	}
	for range maxExecsPerLane {
		if status := open("/forward?port=6006"); status != http.StatusSwitchingProtocols {
			t.Fatalf("below the limit: status %d, want 101", status)
		}
	}
	if status := open("/forward?port=6006"); status != http.StatusTooManyRequests {
		t.Errorf("above the limit: status %d, want 429", status)
	}
	if status := open("/exec?command=id"); status != http.StatusSwitchingProtocols {
		t.Errorf("exec at the forwarding limit: status %d, want 101", status)
	}
}
