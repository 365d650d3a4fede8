package e2e

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

func (m modelServer) diffusersTemplate() string {
	return m.dir + "/usr/share/gangd/jobspecs/diffusers/diffusers.nomad.hcl"
}

// checkLaneSizes runs the reference runner in a copy of the diffusers template, on the whole of a node with 1 TiB.
// Eight ranks of PyTorch would take minutes to start.
func (m modelServer) checkLaneSizes() {
	text, err := os.ReadFile(m.diffusersTemplate())
	must(m.t, err)
	for i, c := range []struct {
		variables          []string
		memoryGiB, parkGiB int64
	}{
		{nil, 512, 456},
		{[]string{"-var", "memory=262144", "-var", "park_memory=200GiB"}, 512, 456},
		{[]string{"-var", "memory=196608"}, 512, 392},
		{[]string{"-var", "memory=32768", "-var", "node_memory_percent=0"}, 32, 18},
	} {
		name := fmt.Sprint("sized-", i)
		file := m.dir + "/" + name + ".nomad.hcl"
		must(m.t, os.WriteFile(file, bytes.Replace(text, []byte(`job "diffusers"`), fmt.Appendf(nil, "job %q", name), 1), 0o644))
		register := append([]string{"nomad", "job", "run", "-var", "command=" + m.dir + "/usr/bin/gangd-ddim"}, c.variables...)
		m.run(m.withTokens(append(register, file)...))
		created, err := m.api.SubmitFile(m.ctx, []byte(withTemplate(name, gangFile("sized", shape(8, 8), briefParams))))
		must(m.t, err)
		m.await(created.Gangs[0].ID, "the gang succeeds", func(g client.Gang) bool { return g.State == client.Succeeded })

		if got := m.parkingLane().BudgetBytes; got != c.parkGiB<<30 {
			m.t.Errorf("%v: the lane has %d MiB for models, want %d GiB", c.variables, got>>20, c.parkGiB)
		}
		if got := m.reservedMiB(); got != c.memoryGiB<<10 {
			m.t.Errorf("%v: Nomad reserves %d MiB, want %d GiB", c.variables, got, c.memoryGiB)
		}
	}
}

// reservedMiB returns the memory of the node's only running allocation.
func (m modelServer) reservedMiB() int64 {
	m.t.Helper()
	const runningIDs = `{{range .}}{{if eq .ClientStatus "running"}}{{.ID}}{{end}}{{end}}`
	id := m.run(m.withTokens("nomad", "alloc", "status", "-namespace", "*", "-t", runningIDs))
	text := m.run(m.withTokens("nomad", "alloc", "status", "-namespace", "*", "-t", "{{.Resources.MemoryMB}}", strings.TrimSpace(id)))
	mib, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	must(m.t, err)
	return mib
}

// parkingLane returns the node's only lane that can switch models.
func (m modelServer) parkingLane() client.LaneParking {
	m.t.Helper()
	cluster, err := m.api.Cluster(m.ctx)
	must(m.t, err)
	lanes := cluster.Nodes[0].Parking
	if len(lanes) != 1 {
		m.t.Fatalf("these lanes park: %+v; want one", lanes)
	}
	return lanes[0]
}

// checkSwitches alternates between two models on the only free GPU, and requires one load of each. The template's
// memory and parking are at their defaults.
func (m modelServer) checkSwitches(first, second string) {
	lanes := make(map[string]bool)
	contents := make(map[string][]byte)
	loads := 0
	for _, model := range []string{first, second, first, second, first} {
		got := m.create(videoRequest{"model": model, "prompt": "a cat", "tier": "production"}).wait()
		lanes[got.gang.Members[0].Lane] = true
		loads += len(wanLoad.FindAllString(m.run(m.withTokens("gangd", "logs", got.gang.ID)), -1))
		if want, seen := contents[model]; seen && !bytes.Equal(got.content, want) {
			m.t.Errorf("%s renders another video after it was parked", model)
		}
		contents[model] = got.content
	}
	if len(lanes) != 1 || loads != 2 {
		m.t.Errorf("the videos ran in the lanes %v with %d loads, want one lane and two loads", lanes, loads)
	}
	if lane := m.parkingLane(); len(lane.Parked) != 1 || !strings.HasPrefix(lane.Parked[0].Model, second+"@") {
		m.t.Errorf("the lane holds %+v, want %s parked", lane, second)
	}
}
