package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/time/rate"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestExec_Refusals(t *testing.T) {
	url := serve(t, &fakeScheduler{gangs: []ganginfo.Status{seaIn(gang.Queued)}}, nil).URL + "/v1/gangs/" + string(sea) + "/exec?"
	upgrade := []string{"Upgrade", "websocket"}
	for _, c := range []struct {
		query   string
		headers []string
		status  int
	}{
		{"command=id", upgrade, http.StatusConflict},
		{"command=id", nil, http.StatusBadRequest},
		{"command=id", append(upgrade, "Origin", "http://localhost:1"), http.StatusForbidden},
		{"", upgrade, http.StatusBadRequest},
		{"command=-x", upgrade, http.StatusBadRequest},
		{"command=id&command=%00", upgrade, http.StatusBadRequest},
		{"command=id&member=-1", upgrade, http.StatusBadRequest},
		{"command=id&user=root", upgrade, http.StatusBadRequest},
	} {
		if response, body := call(t, "GET", url+c.query, "", "", c.headers...); response.StatusCode != c.status {
			t.Errorf("%q with %q: got %d, want %d: %s", c.query, c.headers, response.StatusCode, c.status, body)
		}
	}
}

// echoLane is a fake lane that echoes its input like cat, and never exits.
type echoLane struct {
	ctx  context.Context
	data chan []byte
}

func (echoLane) Open(ctx context.Context, _ gang.ID, _ int, _ client.MemberStatus, _ uint16) (ExecSession, error) {
	return echoLane{ctx, make(chan []byte, 2)}, nil
}

func (echoLane) Start(client.ExecRequest) error { return nil }

func (l echoLane) Send(in client.ExecInput) error {
	l.data <- in.Stdin
	return nil
}

func (l echoLane) Recv() (client.ExecOutput, error) {
	select {
	case data := <-l.data:
		return client.ExecOutput{Stdout: data}, nil
	case <-l.ctx.Done():
		return client.ExecOutput{}, l.ctx.Err()
	}
}

func TestExec_ThroughFollowerUntilRevoked(t *testing.T) {
	leader := newSecuredAgentWith(t, Options{Execs: echoLane{}})
	leader.gangs[0].State = gang.Running
	leader.gangs[0].Lanes = []client.MemberStatus{{LaneState: string(gang.LaneBusy)}}
	follower := serve(t, &fakeScheduler{isFollower: true, leader: leader.url}, nil)
	c, err := client.New(client.Config{Address: follower.URL, Token: leader.acme})
	if err != nil {
		t.Fatal(err)
	}
	echoed, stdout := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		_, err := c.Exec(t.Context(), string(ourGang), client.ExecRequest{Command: []string{"cat"}, Stdin: strings.NewReader("ping"), Stdout: stdout})
		stdout.CloseWithError(err)
		ended <- err
	}()
	got := make([]byte, 4)
	if _, err := io.ReadFull(echoed, got); err != nil || string(got) != "ping" {
		t.Fatalf("echoed %q: %v", got, err)
	}
	leader.gate.Set(nil)
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "token") {
		t.Errorf("Exec after the revocation = %v, want an error about the token", err)
	}
}

// floodingLane is a fake lane that writes output endlessly.
type floodingLane struct{ echoLane }

func (floodingLane) Recv() (client.ExecOutput, error) {
	return client.ExecOutput{Stdout: make([]byte, 1<<20)}, nil
}

func TestExecRelay_EndsWhenTheClientStopsReading(t *testing.T) {
	ended := make(chan client.ExecOutput, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn, err := websocket.Accept(w, r, nil); err == nil {
			defer conn.CloseNow()
			ctx, abort := context.WithCancelCause(t.Context())
			ended <- execRelay{conn, floodingLane{}, rate.NewLimiter(rate.Inf, 0), 50 * time.Millisecond}.run(ctx, abort, nil, client.ExecRequest{})
		}
	}))
	defer server.Close()
	conn, _, err := websocket.Dial(t.Context(), server.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	if last := <-ended; last.Error != errExecClientGone.Error() {
		t.Errorf("the session ended with %q, want errExecClientGone", last.Error)
	}
}

func TestExecLimits_LaneAndTenant(t *testing.T) {
	limits := newExecLimits("exec")
	var releases []func()
	take := func(tenant string, lane int) bool {
		_, release, err := limits.acquire(tenant, gang.LaneID(fmt.Sprint(tenant, lane)))
		if err == nil {
			releases = append(releases, release)
		}
		return err == nil
	}
	for i := range maxExecsPerTenant {
		if !take("acme", i/maxExecsPerLane) || i == maxExecsPerLane-1 && take("acme", 0) {
			t.Fatalf("session %d was refused below the limits, or admitted above the lane's limit", i)
		}
	}
	if take("acme", 99) || !take("globex", 0) {
		t.Error("a tenant's limit must apply to it alone")
	}
	for _, release := range releases {
		release()
	}
	if limits.total+len(limits.lanes)+len(limits.tenants) != 0 {
		t.Errorf("after all releases: total %d, lanes %v, tenants %v; want none", limits.total, limits.lanes, limits.tenants)
	}
}
