package nomad

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// serverAndClient starts a Nomad server and a client as separate processes, with short heartbeats.
func serverAndClient(t *testing.T) (server, client *agent) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a real Nomad")
	}
	var leader string
	server, err := startAgent(false, "server {\n heartbeat_grace = \"3s\"\n min_heartbeat_ttl = \"1s\"\n}\n", "", func(c *api.Client) (err error) {
		leader, err = c.Status().Leader()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.remove)
	client, err = startAgent(true, fmt.Sprintf("server {\n enabled = false\n}\nclient {\n servers = [%q]\n}\n", leader), "", func(*api.Client) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.remove)
	if err := server.awaitGPUs(); err != nil {
		t.Fatal(err)
	}
	return server, client
}

func awaitLeftover(t *testing.T, c *Client, want Leftover) {
	t.Helper()
	eventually(t, fmt.Sprintf("%+v is listed", want), func() bool {
		found, err := c.Leftovers(t.Context(), func(gang.LaneID) bool { return true })
		if err != nil || slices.ContainsFunc(found, func(l Leftover) bool { return l.Lane == "kept" }) {
			t.Fatalf("Leftovers = %+v, %v; want no error, and the kept lane not listed", found, err)
		}
		return slices.Contains(found, want)
	})
}

func TestOpenLane_SurvivesMissedHeartbeats(t *testing.T) {
	server, client := serverAndClient(t)
	c := openClient(t, server)
	dir := t.TempDir()
	register(t, c, newTemplate("away", fmt.Sprintf("cd %s && echo $$ > $NOMAD_META_gangd_lane.part && mv $NOMAD_META_gangd_lane.part $NOMAD_META_gangd_lane && exec sleep 600", dir)))
	lanes := make(map[string]OpenedLane)
	pids := make(map[string]int)
	awaitStatus := func(name, status string) {
		t.Helper()
		eventually(t, name+" is "+status, func() bool {
			l := findLane(t, c, lanes[name].Job)
			return len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == status
		})
	}
	for i, name := range []string{"kept", "stopped", "collected"} {
		lanes[name] = openLane(t, c, LaneRequest{Lane: gang.LaneID(name), Template: "away", Node: onlyNode(t, c).ID, UUIDs: gpus[i : i+1]})
		awaitStatus(name, api.AllocClientStatusRunning)
		pids[name], _ = strconv.Atoi(strings.TrimSpace(readFile(t, filepath.Join(dir, name))))
	}

	client.cmd.Process.Signal(syscall.SIGSTOP)
	defer client.cmd.Process.Signal(syscall.SIGCONT)
	for name := range lanes {
		awaitStatus(name, api.AllocClientStatusUnknown)
	}
	if l := findLane(t, c, lanes["kept"].Job); l.Gone || l.Blocked() != "" || l.Children[0].Allocation.Ended() || onlyNode(t, c).Status != NodeDown {
		t.Errorf("while disconnected: got lane %+v and node status %s, want a live lane on a down node", l, onlyNode(t, c).Status)
	}
	for _, name := range []string{"stopped", "collected"} {
		if err := c.PurgeLane(t.Context(), lanes[name].Job); err != nil {
			t.Fatal(err)
		}
	}
	awaitLeftover(t, c, Leftover{Job: lanes["stopped"].Child, Lane: "stopped", MayRun: true})
	if err := c.deregister(t.Context(), lanes["collected"].Child, true); err != nil {
		t.Fatal(err)
	}
	if err := c.api.System().GarbageCollect(); err != nil {
		t.Fatal(err)
	}

	client.cmd.Process.Signal(syscall.SIGCONT)
	awaitStatus("kept", api.AllocClientStatusRunning)
	for _, name := range []string{"stopped", "collected"} {
		eventually(t, name+" has exited", func() bool { return syscall.Kill(pids[name], 0) != nil })
	}
	awaitLeftover(t, c, Leftover{Job: lanes["stopped"].Child, Lane: "stopped"})
	if err := c.PurgeLeftover(t.Context(), lanes["stopped"].Child); err != nil {
		t.Fatal(err)
	}
	if _, exists, err := c.readJob(t.Context(), lanes["stopped"].Child); exists || err != nil {
		t.Errorf("the leftover job still exists: %v", err)
	}
	eventually(t, "the node is ready, and Nomad has evaluated its return", func() bool {
		pending, _, err := c.api.Evaluations().List(&api.QueryOptions{Filter: `Status == "pending" and TriggeredBy != "max-disconnect-timeout"`})
		return err == nil && len(pending) == 0 && onlyNode(t, c).Status == NodeReady
	})
	all, _, err := c.api.Jobs().Allocations(lanes["kept"].Child, true, nil)
	if err != nil || len(all) != 1 || all[0].DesiredStatus != api.AllocDesiredStatusRun || syscall.Kill(pids["kept"], 0) != nil {
		t.Errorf("the kept lane has %d allocations (%v), want only the original, still running", len(all), err)
	}

	// A client that exits before its allocations have ended leaves their executors behind.
	if err := c.PurgeLane(t.Context(), lanes["kept"].Job); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the kept lane has ended", func() bool {
		all, _, err := c.api.Jobs().Allocations(lanes["kept"].Child, true, nil)
		return err == nil && len(all) == 1 && all[0].ClientStatus == ClientComplete
	})
}

func TestRegisterLane_RetriesWithoutMaxClientDisconnect(t *testing.T) {
	var accepted map[string]any
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct {
			Job struct{ TaskGroups []map[string]any }
		}
		json.NewDecoder(r.Body).Decode(&request)
		if group := request.Job.TaskGroups[0]; group["MaxClientDisconnect"] != nil && group["Disconnect"] != nil {
			http.Error(w, "using both lost_after and max_client_disconnect is not allowed", http.StatusInternalServerError)
			return
		}
		accepted = request.Job.TaskGroups[0]
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	if err := openClient(t, &agent{addr: server.URL}).registerLane(t.Context(), newTemplate("t", "true")); err != nil || accepted["Disconnect"] == nil {
		t.Errorf("got error %v and the registered group %v, want a group with a disconnect block", err, accepted)
	}
}
