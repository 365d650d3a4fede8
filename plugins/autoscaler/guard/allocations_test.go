package guard

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/nomad-autoscaler/sdk/helper/scaleutils"
	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

type inProcess struct{ http.Handler }

func (h inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func configOf(h http.Handler) *api.Config {
	return &api.Config{Address: "http://nomad.invalid", HttpClient: &http.Client{Transport: inProcess{h}}}
}

// node is a fake Nomad API with one node, whose lane is told to stop at start.
type node struct {
	start time.Time
	// laneEnds and uploadEnds are when the lane exits, and when its uploads finish.
	laneEnds, uploadEnds          time.Duration
	down, driverDead, reconnected bool
}

func (n node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("index") != "" {
		time.Sleep(time.Second)
	}
	w.Header().Set("X-Nomad-Index", "1")
	w.Header().Set("X-Nomad-LastContact", "0")
	var reply any = struct{}{}
	drivers := map[string]*api.DriverInfo{"gang": {Healthy: !n.driverDead}}
	switch now := time.Since(n.start); {
	case strings.HasSuffix(r.URL.Path, "/allocations"):
		a := api.Allocation{Job: &api.Job{Type: new("batch")}, DesiredStatus: "stop", ClientStatus: "running"}
		if now >= n.laneEnds {
			a.ClientStatus = "complete"
			a.ModifyTime = n.start.Add(n.laneEnds).UnixNano()
		}
		if n.reconnected {
			a.ClientStatus = "lost"
		}
		reply = []api.Allocation{a}
	case r.URL.Path == "/v1/client/stats" && n.down:
		w.WriteHeader(http.StatusNotFound)
	case r.URL.Path == "/v1/node/n" && now > n.laneEnds+10*time.Second && now < n.uploadEnds:
		reply = api.Node{Attributes: map[string]string{taskconfig.UploadingAttribute: "true"}, Drivers: drivers}
	case r.URL.Path == "/v1/node/n":
		reply = api.Node{Drivers: drivers, Events: []*api.NodeEvent{{Subsystem: "Cluster", Timestamp: n.start}}}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// Without the guard, the Autoscaler's own code selects and removes each of these nodes.
func TestAutoscalerKeepsNodesWithUploads(t *testing.T) {
	for name, c := range map[string]struct {
		node
		selected, removed bool
	}{
		"idle":                  {node{laneEnds: -time.Hour}, true, true},
		"failed uploads":        {node{laneEnds: -time.Hour, uploadEnds: time.Hour}, false, false},
		"down":                  {node{laneEnds: -time.Hour, down: true}, false, false},
		"a dead driver":         {node{laneEnds: -time.Hour, driverDead: true}, false, false},
		"reconnected":           {node{laneEnds: -time.Hour, reconnected: true}, false, false},
		"not reported yet":      {node{uploadEnds: time.Hour}, false, false},
		"a lane leaves nothing": {node{laneEnds: 5 * time.Minute}, false, true},
		"a lane leaves little":  {node{laneEnds: time.Second, uploadEnds: 90 * time.Second}, false, true},
		"a lane leaves much":    {node{laneEnds: 5 * time.Minute, uploadEnds: time.Hour}, false, false},
	} {
		for _, guarded := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c.start = time.Now()
				config := configOf(c.node)
				if guarded {
					h, err := newHandler(config)
					if err != nil {
						t.Fatal(err)
					}
					config = configOf(h)
				}
				utils, err := scaleutils.NewClusterScaleUtils(config, hclog.NewNullLogger())
				if err != nil {
					t.Fatal(err)
				}
				policy := map[string]string{"node_selector_strategy": "empty_ignore_system"}
				if _, err := utils.SelectScaleInNodes([]*api.NodeListStub{{ID: "n"}}, policy, 1); (err == nil) != (c.selected || !guarded) {
					t.Errorf("%s, guarded %t: selection: %v", name, guarded, err)
				}
				err = utils.DrainNodes(t.Context(), policy, []scaleutils.NodeResourceID{{NomadNodeID: "n"}})
				took := time.Since(c.start)
				if (err == nil) != (c.removed || !guarded) || guarded && err == nil && took < c.uploadEnds || took > max(c.laneEnds, 0)+3*time.Minute {
					t.Errorf("%s, guarded %t: the drain ended after %v: %v", name, guarded, took, err)
				}
			})
		}
	}
}

func TestListen_SurvivesAReloadAndStaysPrivate(t *testing.T) {
	t.Chdir(t.TempDir())
	nomad := httptest.NewTLSServer(node{})
	defer nomad.Close()
	config := &api.Config{Address: nomad.URL, TLSConfig: &api.TLSConfig{Insecure: true}}
	old, err := Listen("run/s", config)
	if err != nil {
		t.Fatal(err)
	}
	current, err := Listen("run/s", config)
	if err != nil {
		t.Fatal(err)
	}
	defer current.Close()
	old.Close()
	client, _ := api.NewClient(&api.Config{Address: "unix:///proc/self/cwd/run/s"})
	if _, _, err := client.Nodes().Info("n", nil); err != nil {
		t.Errorf("after a reload: %v", err)
	}
	chained, err := Listen("run/chained", &api.Config{Address: "unix://run/s"})
	if err != nil {
		t.Fatal(err)
	}
	defer chained.Close()
	client, _ = api.NewClient(&api.Config{Address: "unix:///proc/self/cwd/run/chained"})
	if _, _, err := client.Nodes().Info("n", nil); err != nil {
		t.Errorf("forwarding to a socket: %v", err)
	}
	if _, err := Listen("run/s", &api.Config{Address: "unix://run/s"}); err == nil {
		t.Error("it forwards to itself")
	}
	if err := os.Chmod("run", 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen("run/s", config); err == nil {
		t.Error("it listens in a public directory")
	}
}
