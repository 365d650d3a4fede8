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

// handlerTransport is an http.RoundTripper that calls a handler directly, without a network connection.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func clientConfigFor(h http.Handler) *api.Config {
	return &api.Config{Address: "http://nomad.invalid", HttpClient: &http.Client{Transport: handlerTransport{h}}}
}

// fakeNomad is a fake Nomad API with one node. The node's lane is ordered to stop at the time start.
type fakeNomad struct {
	start time.Time
	// laneExitsAfter and uploadsEndAfter are the times, relative to start, at which the lane exits and its uploads finish.
	laneExitsAfter, uploadsEndAfter time.Duration
	down, driverDead, reconnected   bool
}

func (n fakeNomad) ServeHTTP(w http.ResponseWriter, r *http.Request) {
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
		if now >= n.laneExitsAfter {
			a.ClientStatus = "complete"
			a.ModifyTime = n.start.Add(n.laneExitsAfter).UnixNano()
		}
		if n.reconnected {
			a.ClientStatus = "lost"
		}
		reply = []api.Allocation{a}
	case r.URL.Path == "/v1/client/stats" && n.down:
		w.WriteHeader(http.StatusNotFound)
	case r.URL.Path == "/v1/node/n" && now > n.laneExitsAfter+10*time.Second && now < n.uploadsEndAfter:
		reply = api.Node{Attributes: map[string]string{taskconfig.UploadingAttribute: "true"}, Drivers: drivers}
	case r.URL.Path == "/v1/node/n":
		reply = api.Node{Drivers: drivers, Events: []*api.NodeEvent{{Subsystem: "Cluster", Timestamp: n.start}}}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// Without the guard, the Autoscaler's own code selects and removes each of these nodes.
func TestGuard_KeepsNodesWithUploads(t *testing.T) {
	for name, c := range map[string]struct {
		fakeNomad
		selected, removed bool
	}{
		"idle":                                  {fakeNomad{laneExitsAfter: -time.Hour}, true, true},
		"failed uploads":                        {fakeNomad{laneExitsAfter: -time.Hour, uploadsEndAfter: time.Hour}, false, false},
		"down":                                  {fakeNomad{laneExitsAfter: -time.Hour, down: true}, false, false},
		"dead driver":                           {fakeNomad{laneExitsAfter: -time.Hour, driverDead: true}, false, false},
		"reconnected":                           {fakeNomad{laneExitsAfter: -time.Hour, reconnected: true}, false, false},
		"uploads are not reported yet":          {fakeNomad{uploadsEndAfter: time.Hour}, false, false},
		"running lane ends without uploads":     {fakeNomad{laneExitsAfter: 5 * time.Minute}, false, true},
		"running lane ends with a short upload": {fakeNomad{laneExitsAfter: time.Second, uploadsEndAfter: 90 * time.Second}, false, true},
		"running lane ends with a long upload":  {fakeNomad{laneExitsAfter: 5 * time.Minute, uploadsEndAfter: time.Hour}, false, false},
	} {
		for _, guarded := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c.start = time.Now()
				config := clientConfigFor(c.fakeNomad)
				if guarded {
					h, err := newHandler(config)
					if err != nil {
						t.Fatal(err)
					}
					config = clientConfigFor(h)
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
				if (err == nil) != (c.removed || !guarded) || guarded && err == nil && took < c.uploadsEndAfter || took > max(c.laneExitsAfter, 0)+3*time.Minute {
					t.Errorf("%s, guarded %t: the drain ended after %v: %v", name, guarded, took, err)
				}
			})
		}
	}
}

func TestListen_SurvivesAReloadAndStaysPrivate(t *testing.T) {
	t.Chdir(t.TempDir())
	nomad := httptest.NewTLSServer(fakeNomad{})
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
		t.Error("Listen accepted its own socket as Nomad's address")
	}
	if err := os.Chmod("run", 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen("run/s", config); err == nil {
		t.Error("Listen accepted a socket in a directory that other users can enter")
	}
}
