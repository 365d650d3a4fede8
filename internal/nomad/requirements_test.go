package nomad

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/feasibility"
)

// The test compares each prediction with the plan of a real Nomad scheduler.
func TestFeasibility_AgreesWithNomad(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	node := onlyNode(t, c).Properties
	changes := map[string]func(*api.Job){
		"datacenter wildcard": func(j *api.Job) { j.Datacenters = []string{"x", "d*1"} },
		"other datacenter":    func(j *api.Job) { j.Datacenters = []string{"dc?"} },
		"all pools":           func(j *api.Job) { j.NodePool = new("all") },
		"driver":              func(j *api.Job) { j.TaskGroups[0].Tasks[0].Driver = "absent" },
		"volume": func(j *api.Job) {
			j.TaskGroups[0].Volumes = map[string]*api.VolumeRequest{"v": {Name: "v", Type: "host", Source: "absent"}}
		},
		"distinct_hosts":    func(j *api.Job) { j.Constrain(api.NewConstraint("", "distinct_hosts", "true")) },
		"distinct_property": func(j *api.Job) { j.Constrain(api.NewConstraint("${meta.absent}", "distinct_property", "1")) },
	}
	plain := []string{"leaf-7", "9", "10.0", "${node.datacenter}", "${meta.absent}"}
	versions := []string{">= 1.2.0", "> 1.0.0, != 1.3.0", "1.3.0"}
	for operator, values := range map[string][]string{
		"=": plain, "!=": plain, "<": plain, ">=": plain, "is_set": {""}, "is_not_set": {""}, "regexp": {"^lea", "1$"},
		"version": append(versions, "~> 1.2"), "semver": versions, "set_contains": {"b,a", "a,c"}, "set_contains_any": {"c, a", "c"},
	} {
		for i, left := range []string{"${meta.leaf}", "${meta.absent}", "${attr.nomad.version}", "${node.class}", "dc1", "10", "1.3.0", "1.3.0-beta1", "a, b"} {
			for _, right := range values {
				changes[fmt.Sprintf("%s %s %s", left, operator, right)] = func(j *api.Job) {
					levels := []*[]*api.Constraint{&j.Constraints, &j.TaskGroups[0].Constraints, &j.TaskGroups[0].Tasks[0].Constraints}
					*levels[i%3] = []*api.Constraint{api.NewConstraint(left, operator, right)}
				}
			}
		}
	}
	outcomes := make(map[bool]int)
	for name, change := range changes {
		job := newTemplate("feasibility", "true")
		job.ParameterizedJob = nil
		change(job)
		plan, _, err := c.api.Jobs().Plan(job, false, nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		failed := plan.FailedTGAllocs[*job.TaskGroups[0].Name]
		feasible := failed == nil || failed.NodesExhausted > 0
		outcomes[feasible]++
		if unmet := requirements(job, job.TaskGroups[0]).Compile().Unmet(node); feasible != (unmet == "") {
			t.Errorf("%s: feasible in Nomad: %t; predicted as unmet: %q", name, feasible, unmet)
		}
	}
	if outcomes[true] < 50 || outcomes[false] < 50 {
		t.Errorf("cases by feasibility: %v, want at least 50 of each", outcomes)
	}
}

func TestLaneBlocked_DetectsTemplateMismatch(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	w := startWatch(t, c)
	awaitEvent(w, "resync", func(Resync) bool { return true })
	eventually(t, "earlier tests have freed the GPUs", func() bool {
		live, _, err := c.api.Allocations().List(&api.QueryOptions{Namespace: allNamespaces, Filter: foreignFilter})
		return err == nil && len(live) == 0
	})
	disk := newTemplate("muchdisk", "true")
	memory := newTemplate("muchmemory", "true")
	disk.TaskGroups[0].EphemeralDisk = &api.EphemeralDisk{SizeMB: new(1 << 30)}
	memory.TaskGroups[0].Tasks[0].Resources.MemoryMB = new(1 << 30)
	constrained := newTemplate("constrained", "true").Constrain(api.NewConstraint("${meta.leaf}", "=", "another"))
	for job, mismatch := range map[*api.Job]bool{disk: true, memory: false, constrained: true} {
		register(t, c, job)
		opened := openLane(t, c, LaneRequest{Lane: "attributed", Template: *job.ID, Node: onlyNode(t, c).ID, UUIDs: gpus[:1]})
		if e := awaitEvent(w, "blocked lane", func(e LaneBlocked) bool { return e.Job == opened.Job }); e.Mismatch != mismatch {
			t.Errorf("template %s: wrong Mismatch in %+v", *job.ID, e)
		}
	}
}

func TestNode_SharedGroupsRequirePinningByID(t *testing.T) {
	for version, usable := range map[string]bool{"1.6.1": false, "1.6.2": true, "1.11.3+ent": true, "2.0.0-beta.1": true} {
		var wire nodeWire
		if err := json.Unmarshal(fmt.Appendf(nil, `{"Attributes": {"nomad.version": %q}, "NodeResources": {"Devices": [{
			"Vendor": "nvidia", "Type": "gpu", "Name": "H100", "Instances": [{"ID": "GPU-a"}, {"ID": "GPU-b"}],
			"Attributes": {"gangd_shared": {"Bool": true}, "GPU-a.index": {"Int": 0}, "GPU-b.index": {"Int": 1}}}]}}`, version), &wire); err != nil {
			t.Fatal(err)
		}
		n := wire.node()
		if usable != (len(n.Devices) == 2) || usable && n.Devices[1].Attributes["index"].Int != 1 || n.DuplicateGroups != nil {
			t.Errorf("Nomad %s: got node %+v, want the shared GPUs only since 1.6.2, and no duplicate groups", version, n)
		}
	}
}

func TestRequirements_PrivateNetwork(t *testing.T) {
	const attribute = "driver.gang.private_network"
	nodes := []map[string]string{nil, {attribute: "no user namespaces"}, {attribute: "true"}}
	for _, c := range []struct {
		name      string
		value     any
		firstNode int
	}{{"kill_grace", "1s", 0}, {"private_network", false, 0}, {"private_network", true, 2}} {
		job := gangTemplate()
		job.TaskGroups[0].Tasks[0].Config[c.name] = c.value
		r := feasibility.Requirements{Datacenters: []string{"*"}, Constraints: requirements(job, job.TaskGroups[0]).Constraints}
		for i, attributes := range nodes {
			if unmet := r.Compile().Unmet(&feasibility.Node{Attributes: attributes}); (unmet == "") != (i >= c.firstNode) {
				t.Errorf("%s = %v on a node with %v: unmet %q", c.name, c.value, attributes, unmet)
			}
		}
	}
}
