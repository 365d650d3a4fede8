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
	tr := &translator{nodes: make(map[string]uint64), withGPUs: make(map[string]Node), foreign: newForeignUsage("default")}
	tr.listed.foreign = 21
	recorded := func(index uint64, payload string) rawEvent {
		return parseStream(fmt.Appendf(nil, `{"Events":[{"Index":%d,"Payload":%s}]}`, index, compactJSON(payload)))[0]
	}
	node := tr.translate(recorded(7, recordedNode))
	if n, ok := node.(NodeChanged); !ok || n.CPUMHz != 4700 || n.CoreMHz != 2400 || n.MemoryMiB != 24000 || !reflect.DeepEqual(n.Foreign, Foreign{}) {
		t.Fatalf("got event %+v, want a node with its unreserved capacity and no foreign usage", node)
	}
	want := Foreign{CPUMHz: 950, MemoryMiB: 2080, Devices: map[string]string{"GPU-0": "notebook"}, Occupied: true}
	for _, step := range []struct {
		what, status string
		index        uint64
		emits        bool
		want         Foreign
	}{
		{"event that the list already covers", "running", 21, false, Foreign{}},
		{"allocation is placed", "pending", 22, true, want},
		{"allocation runs with the same resources", "running", 23, false, want},
		{"allocation ends", "complete", 24, true, Foreign{}},
		{"end is reported again", "complete", 25, false, Foreign{}},
	} {
		event := tr.foreignEvent(recorded(step.index, fmt.Sprintf(recordedAllocation, step.status)))
		n, emitted := event.(NodeChanged)
		if emitted != step.emits || emitted && (!reflect.DeepEqual(n.Foreign, step.want) || n.CPUMHz != 4700) {
			t.Errorf("%s: unexpected event %+v", step.what, event)
		}
		if got := tr.foreign.onNode("n1"); !reflect.DeepEqual(got, step.want) {
			t.Errorf("%s: foreign usage = %+v, want %+v", step.what, got, step.want)
		}
	}
	if len(tr.foreign.allocations) != 0 || len(tr.foreign.nodes) != 0 {
		t.Errorf("the ended allocation is still tracked: %+v", tr.foreign)
	}
}

// gangd's own lanes are not foreign. The lanes of another gangd installation, in another namespace, are.
func TestForeignUsage_ExcludesOwnLanes(t *testing.T) {
	usage := newForeignUsage("default")
	lane := gang.LaneJobID("wan", "n1", "0l") + "/dispatch-1-2"
	for i, step := range []struct {
		namespace string
		want      int
	}{{"default", 0}, {"other", 1}} {
		usage.update(&foreignWire{ID: fmt.Sprintf("6a8f1d9e-1c2b-4d3e-8f90-0123456789a%d", i), Namespace: step.namespace, JobID: lane, NodeID: "n1", ClientStatus: "running"})
		if len(usage.allocations) != step.want {
			t.Errorf("after a lane in namespace %q, %d allocations are counted, want %d", step.namespace, len(usage.allocations), step.want)
		}
	}
}

func TestForeignUsage_CountsStuckLanes(t *testing.T) {
	usage := newForeignUsage("default")
	w := &foreignWire{ID: "6a8f1d9e-1c2b-4d3e-8f90-0123456789a0", Namespace: "default", JobID: gang.LaneJobID("wan", "n1", "0l") + "/dispatch-1-2", NodeID: "n1", JobType: "batch"}
	for _, step := range []struct {
		desired, status string
		age             time.Duration
		want            int
	}{{"run", "running", time.Hour, 0}, {"stop", "running", 0, 0}, {"stop", "unknown", time.Hour, 0}, {"stop", "running", time.Hour, 1}, {"stop", "lost", 0, 0}} {
		w.DesiredStatus = step.desired
		w.ClientStatus = step.status
		w.ModifyTime = time.Now().Add(-step.age).UnixNano()
		usage.update(w)
		if len(usage.allocations) != step.want {
			t.Errorf("step %+v: %d allocations are counted", step, len(usage.allocations))
		}
		if usage.onNode("n1").Occupied {
			t.Errorf("step %+v: the node counts as occupied, so the autoscaler would keep it", step)
		}
	}
}

func TestForeignUsage_StoppedHoldDoesNotOccupyNode(t *testing.T) {
	usage := newForeignUsage("default")
	w := &foreignWire{ID: "6a8f1d9e-1c2b-4d3e-8f90-0123456789a0", JobID: "gangd-hold.n1", NodeID: "n1", JobType: "sysbatch", ClientStatus: "running"}
	for _, w.DesiredStatus = range []string{"run", "stop"} {
		if changed := usage.update(w); changed != "n1" || usage.onNode("n1").Occupied != (w.DesiredStatus == "run") {
			t.Errorf("desired status %s: changed node %q to %+v, want n1 occupied only for status run", w.DesiredStatus, changed, usage.onNode("n1"))
		}
	}
}

func TestWatch_ReportsForeignUsage(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(e Resync) bool { return len(e.Nodes) == 1 && e.Nodes[0].CPUMHz > 0 && e.Nodes[0].MemoryMiB > 0 })

	other := newTemplate("other", "exec sleep 600")
	other.ParameterizedJob = nil
	other.TaskGroups[0].Tasks[0].Resources.Devices = []*api.RequestedDevice{{Name: deviceGroup + gpus[3], Count: new(uint64(1))}}
	register(t, c, other)
	holds := func(f Foreign) bool { return f.CPUMHz == 50 && f.MemoryMiB == 32 && f.Devices[gpus[3]] == "other" }
	awaitEvent(w, "event with the job's usage", func(e NodeChanged) bool { return holds(e.Foreign) })
	again := startWatch(t, c)
	awaitEvent(again, "resync with the job's usage", func(e Resync) bool { return holds(e.Nodes[0].Foreign) && e.Nodes[0].Foreign.Occupied })

	if _, _, err := c.api.Jobs().Deregister("other", false, nil); err != nil {
		t.Fatal(err)
	}
	awaitEvent(w, "event that releases the job's usage", func(e NodeChanged) bool { return reflect.DeepEqual(e.Foreign, Foreign{}) })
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
		if got := needOf(c.resources); got != c.want {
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
	all := awaitEvent(startWatch(t, c), "resync", func(Resync) bool { return true })
	if len(all.Nodes) != 1 || all.Nodes[0].Foreign.CPUMHz != 300 || all.Nodes[0].Foreign.MemoryMiB != 40 || refused.Load() == 0 || c.trackedNamespace() != "default" {
		t.Errorf("after %d refusals, got namespace %q and nodes %+v; want the default namespace and the usage of job web", refused.Load(), c.trackedNamespace(), all.Nodes)
	}
}
