package nomad

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// recordedNode is a node event's payload from Nomad 1.6.1, without the fields that gangd ignores.
const recordedNode = `{"Node": {"ID": "n1", "Name": "n-1", "Status": "ready", "SchedulingEligibility": "eligible", "ModifyIndex": 7,
	"NodeResources": {"Cpu": {"CpuShares": 4800, "ReservableCpuCores": [0, 1], "TotalCpuCores": 2}, "Memory": {"MemoryMB": 24039, "MemoryMaxMB": 0},
		"Devices": [{"Vendor": "gangd", "Type": "gpu", "Name": "GPU-0", "Attributes": null, "Instances": [{"ID": "GPU-0", "Healthy": true}]}]},
	"ReservedResources": {"Cpu": {"CpuShares": 100, "ReservedCpuCores": null}, "Memory": {"MemoryMB": 39}}}}`

// recordedAllocation is an allocation event's payload for a service with a prestart task and a sidecar.
const recordedAllocation = `{"Allocation": {"ID": "6a8f1d9e-1c2b-4d3e-8f90-0123456789ab", "Namespace": "ml", "JobID": "notebook", "NodeID": "n1",
	"ClientStatus": %q, "DesiredStatus": "run", "CreateIndex": 20,
	"AllocatedResources": {"Shared": {"DiskMB": 300}, "Tasks": {
		"fetch":    {"Cpu": {"CpuShares": 900, "ReservedCores": null}, "Memory": {"MemoryMB": 100, "MemoryMaxMB": 0}, "Devices": null, "Networks": null},
		"proxy":    {"Cpu": {"CpuShares": 50, "ReservedCores": null}, "Memory": {"MemoryMB": 32, "MemoryMaxMB": 0}, "Devices": null, "Networks": null},
		"notebook": {"Cpu": {"CpuShares": 500, "ReservedCores": null}, "Memory": {"MemoryMB": 2048, "MemoryMaxMB": 4096},
			"Devices": [{"Vendor": "gangd", "Type": "gpu", "Name": "GPU-0", "DeviceIDs": ["GPU-0"]}], "Networks": null}},
		"TaskLifecycles": {"fetch": {"Hook": "prestart", "Sidecar": false}, "proxy": {"Hook": "prestart", "Sidecar": true}, "notebook": null}}}}`

func TestForeignUsage_FollowsRecordedEvents(t *testing.T) {
	tr := &translator{nodes: make(map[string]uint64), withGPUs: make(map[string]Node), others: newForeignUsage("default")}
	tr.listed.foreign = 21
	recorded := func(index uint64, payload string) rawEvent {
		return parseStream(fmt.Appendf(nil, `{"Events":[{"Index":%d,"Payload":%s}]}`, index, compactJSON(payload)))[0]
	}
	node := tr.translate(recorded(7, recordedNode))
	if n, ok := node.(NodeChanged); !ok || n.CPUMHz != 4700 || n.CoreMHz != 2400 || n.MemoryMiB != 24000 || !reflect.DeepEqual(n.Foreign, Foreign{}) {
		t.Fatalf("the node: %+v", node)
	}
	want := Foreign{CPUMHz: 950, MemoryMiB: 2080, Devices: map[string]string{"GPU-0": "notebook"}, Occupied: true}
	for _, step := range []struct {
		what, status string
		index        uint64
		emits        bool
		want         Foreign
	}{
		{"what the list said already", "running", 21, false, Foreign{}},
		{"it is placed", "pending", 22, true, want},
		{"it runs, and holds what it held", "running", 23, false, want},
		{"it ends", "complete", 24, true, Foreign{}},
		{"it is told again", "complete", 25, false, Foreign{}},
	} {
		event := tr.foreignEvent(recorded(step.index, fmt.Sprintf(recordedAllocation, step.status)))
		n, emitted := event.(NodeChanged)
		if emitted != step.emits || emitted && (!reflect.DeepEqual(n.Foreign, step.want) || n.CPUMHz != 4700) {
			t.Errorf("%s: %+v", step.what, event)
		}
		if got := tr.others.on("n1"); !reflect.DeepEqual(got, step.want) {
			t.Errorf("%s: counted are %+v, want %+v", step.what, got, step.want)
		}
	}
	if len(tr.others.allocations) != 0 || len(tr.others.nodes) != 0 {
		t.Errorf("of what has ended is kept: %+v", tr.others)
	}
}

// gangd's own lanes are not foreign. The lanes of another gangd installation, in another namespace, are.
func TestForeignUsage_ExcludesOwnLanes(t *testing.T) {
	c := newForeignUsage("default")
	lane := gang.LaneJobID("wan", "n1", "0l") + "/dispatch-1-2"
	for i, w := range []struct {
		namespace string
		want      int
	}{{"default", 0}, {"other", 1}} {
		c.update(&foreignWire{ID: fmt.Sprintf("6a8f1d9e-1c2b-4d3e-8f90-0123456789a%d", i), Namespace: w.namespace, JobID: lane, NodeID: "n1", ClientStatus: "running"})
		if len(c.allocations) != w.want {
			t.Errorf("after a lane in namespace %q %d are counted, want %d", w.namespace, len(c.allocations), w.want)
		}
	}
}

func TestForeignUsage_CountsStuckLanes(t *testing.T) {
	c := newForeignUsage("default")
	w := &foreignWire{ID: "6a8f1d9e-1c2b-4d3e-8f90-0123456789a0", Namespace: "default", JobID: gang.LaneJobID("wan", "n1", "0l") + "/dispatch-1-2", NodeID: "n1", JobType: "batch"}
	for _, step := range []struct {
		desired, status string
		age             time.Duration
		want            int
	}{{"run", "running", time.Hour, 0}, {"stop", "running", 0, 0}, {"stop", "unknown", time.Hour, 0}, {"stop", "running", time.Hour, 1}, {"stop", "lost", 0, 0}} {
		w.DesiredStatus = step.desired
		w.ClientStatus = step.status
		w.ModifyTime = time.Now().Add(-step.age).UnixNano()
		c.update(w)
		if len(c.allocations) != step.want {
			t.Errorf("%+v: %d are counted", step, len(c.allocations))
		}
		if c.on("n1").Occupied {
			t.Errorf("%+v: the autoscaler would keep the node", step)
		}
	}
}

func TestForeignUsage_StoppedHoldDoesNotOccupyNode(t *testing.T) {
	c := newForeignUsage("default")
	w := &foreignWire{ID: "6a8f1d9e-1c2b-4d3e-8f90-0123456789a0", JobID: "gangd-hold.n1", NodeID: "n1", JobType: "sysbatch", ClientStatus: "running"}
	for _, w.DesiredStatus = range []string{"run", "stop"} {
		if changed := c.update(w); changed != "n1" || c.on("n1").Occupied != (w.DesiredStatus == "run") {
			t.Errorf("desired status %s: changed %q, to %+v", w.DesiredStatus, changed, c.on("n1"))
		}
	}
}

func TestWatch_ReportsForeignUsage(t *testing.T) {
	c := open(t, nomadAgent(t))
	w := watch(t, c)
	until(w, "resync", func(e Resync) bool { return len(e.Nodes) == 1 && e.Nodes[0].CPUMHz > 0 && e.Nodes[0].MemoryMiB > 0 })

	other := template("other", "exec sleep 600")
	other.ParameterizedJob = nil
	other.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[3], Count: new(uint64(1))}}
	register(t, c, other)
	holds := func(f Foreign) bool { return f.CPUMHz == 50 && f.MemoryMiB == 32 && f.Devices[gpus[3]] == "other" }
	until(w, "what it holds", func(e NodeChanged) bool { return holds(e.Foreign) })
	again := watch(t, c)
	until(again, "the same from the list", func(e Resync) bool { return holds(e.Nodes[0].Foreign) && e.Nodes[0].Foreign.Occupied })

	if _, _, err := c.api.Jobs().Deregister("other", false, nil); err != nil {
		t.Fatal(err)
	}
	until(w, "its end", func(e NodeChanged) bool { return reflect.DeepEqual(e.Foreign, Foreign{}) })
}

func TestNeed_CountsReservedResources(t *testing.T) {
	for _, c := range []struct {
		resources *api.Resources
		want      gang.Need
	}{
		{nil, gang.Need{}},
		{&api.Resources{CPU: new(500), MemoryMB: new(1024), MemoryMaxMB: new(4096)}, gang.Need{CPUMHz: 500, MemoryMiB: 1024}},
		{&api.Resources{CPU: new(100), Cores: new(4), MemoryMB: new(300)}, gang.Need{Cores: 4, MemoryMiB: 300}},
	} {
		if got := need(c.resources); got != c.want {
			t.Errorf("%+v needs %+v, want %+v", c.resources, got, c.want)
		}
	}
}

// A token that may read only gangd's namespace is sufficient.
func TestWatch_FallsBackToOwnNamespace(t *testing.T) {
	var refused atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Nomad-Index", "5")
		switch {
		case r.URL.Query().Get("namespace") == allNamespaces:
			refused.Add(1)
			http.Error(w, "Permission denied", http.StatusForbidden)
		case r.URL.Path == "/v1/event/stream":
			_, _ = w.Write([]byte("{}\n"))
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case r.URL.Path == "/v1/nodes":
			_, _ = w.Write([]byte(`[{"ID": "n1"}]`))
		case r.URL.Path == "/v1/node/n1":
			_, _ = w.Write([]byte(`{"ID": "n1", "NodeResources": {"Cpu": {"CpuShares": 4800}, "Memory": {"MemoryMB": 100}}}`))
		case r.URL.Path == "/v1/allocations" && r.URL.Query().Get("resources") != "":
			_, _ = w.Write([]byte(`[{"ID": "6a8f1d9e-1c2b-4d3e-8f90-0123456789ab", "Namespace": "default", "JobID": "web", "NodeID": "n1", "ClientStatus": "running",
				"AllocatedResources": {"Tasks": {"web": {"Cpu": {"CpuShares": 300}, "Memory": {"MemoryMB": 40}}}}}]`))
		default:
			_, _ = w.Write([]byte(`[]`))
		}
	}))
	t.Cleanup(server.Close)
	c, err := Open(Config{Address: server.URL, Namespace: "default"})
	if err != nil {
		t.Fatal(err)
	}
	all := until(watch(t, c), "resync", func(Resync) bool { return true })
	if len(all.Nodes) != 1 || all.Nodes[0].Foreign.CPUMHz != 300 || all.Nodes[0].Foreign.MemoryMiB != 40 || refused.Load() == 0 || c.scope() != "default" {
		t.Errorf("after %d refusals the scope is %q; nodes %+v", refused.Load(), c.scope(), all.Nodes)
	}
}
