package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// consulDeregisterCommand is the format of the command that removes a node from Consul's catalog.
const consulDeregisterCommand = `curl -X PUT -H "X-Consul-Token: $CONSUL_HTTP_TOKEN" -d '{"Node": %q}' http://127.0.0.1:8500/v1/catalog/deregister`

// maxClockAhead is the largest tolerated clock offset. Object stores reject requests whose time is 15 minutes off,
// and logs and gang timestamps become misleading well before that.
const maxClockAhead = 5 * time.Second

const clockRemedy = "synchronize both hosts' clocks with NTP"

// clockProblem describes a clock offset, or returns "" if the offset is tolerable.
func clockProblem(ahead time.Duration) string {
	switch {
	case ahead > maxClockAhead:
		return fmt.Sprintf("its clock is %s ahead of gangd's", ahead.Round(time.Second))
	case ahead < -maxClockAhead:
		return fmt.Sprintf("its clock is %s behind gangd's", -ahead.Round(time.Second))
	}
	return ""
}

// Examine returns all problems in the facts, starting with those that keep gangd from working at all.
func Examine(f Facts) []client.Finding {
	found := []client.Finding{} // not nil, so that JSON has an empty list
	return append(found, slices.Concat(f.consulFindings(), f.nomadFindings(), f.blobFindings(), f.nodeFindings(), f.configFindings(), f.credentialFindings(), f.conditionFindings(), f.inconsistencies())...)
}

func (f Facts) conditionFindings() (out []client.Finding) {
	for _, c := range f.Conditions {
		out = append(out, client.Finding{Where: c.Where, Problem: c.Problem, Advice: c.Remedy})
	}
	return out
}

func (f Facts) consulFindings() (out []client.Finding) {
	add := func(problem, remedy string) {
		out = append(out, client.Finding{Where: "consul", Problem: problem, Advice: remedy})
	}
	if err := f.Consul.Err; err != nil {
		add(fmt.Sprintf("%s cannot use Consul: %v", f.Agent, err), consulRemedy+"; or correct address and token in its consul block")
		return out
	}
	if err := f.Consul.ElectionErr; err != nil {
		add(fmt.Sprintf("leader election is unavailable: %v", err),
			"attach the policy terraform/policies/gangd.consul.policy.hcl to gangd's Consul token")
	}
	if f.Consul.Leader == "" {
		add("no leader", "start an agent with `gangd agent`; if one is running, check its log for leader election errors")
	}
	if f.Consul.LeaderIdle {
		add(fmt.Sprintf("%s holds the leader lock but is not serving as leader", f.Consul.Leader), "wait a few seconds in case a failover is in progress; "+
			"otherwise a previous agent process still holds the lock: the agent's log names the Consul session to destroy")
	}
	for _, node := range f.Consul.StaleNodes {
		add(fmt.Sprintf("the catalog reserves the node name %s for an older host, as after a restore, so Consul cannot update that node's services and checks", node),
			fmt.Sprintf("with a token that may write the node, run `"+consulDeregisterCommand+"`; if the leader runs there, this causes a failover", node))
	}
	out = append(out, f.agentFindings()...)
	for _, d := range f.Consul.Damaged {
		add(fmt.Sprintf("record %s is corrupt: %s", d.Key, d.Problem), d.Remedy)
	}
	return out
}

func (f Facts) nomadFindings() (out []client.Finding) {
	add := func(where, problem, remedy string) {
		out = append(out, client.Finding{Where: where, Problem: problem, Advice: remedy})
	}
	if err := f.Nomad.Err; err != nil {
		add("nomad", err.Error(), "start Nomad, or correct address, namespace and token in the nomad block of gangd's configuration")
		return out
	}
	for _, w := range f.Nomad.Warnings {
		problem, remedy, _ := strings.Cut(w, ": run ")
		add("nomad", problem, "run "+remedy)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Nomad.Templates)) {
		add("nomad", fmt.Sprintf("gangs are waiting for template %s: %v", name, f.Nomad.Templates[name]), "register it with `nomad job run`; its gangs wait until then")
	}
	for _, name := range slices.Sorted(maps.Keys(f.Nomad.Models)) {
		add("nomad", fmt.Sprintf("model %s is configured but cannot run: %v", name, f.Nomad.Models[name]), "register its template with `nomad job run`, or remove the model from gangd's configuration; until then its videos fail")
	}
	if len(f.Nomad.Nodes) == 0 && !f.Autoscaled {
		add("nomad", "no nodes found", "start Nomad clients in the node pool set in gangd's configuration")
	}
	for _, n := range f.Nomad.Nodes {
		if !n.Ready {
			continue // Facts.nodeFindings reports the unready nodes that matter
		}
		if n.DriverProblem != "" {
			add(n.Name, "the gang task driver is unavailable: "+n.DriverProblem, "install gangd-driver in the client's plugin_dir, add a plugin block and restart Nomad; see the Nomad log for details")
		}
		if n.GPUs == 0 {
			add(n.Name, "Nomad reports no GPUs that gangd can use", `install gangd-device in the client's plugin_dir, add a plugin block and keep grouping = "gpu", or "shared" on Nomad 1.6.2 or later`)
		}
		if len(n.DuplicateGroups) > 0 {
			add(n.Name, "GPUs can be double-booked because another device plugin also offers them as "+strings.Join(n.DuplicateGroups, ", "),
				`disable that plugin on this node, and restart its Nomad client; gangd-device serves nvidia/gpu jobs with grouping = "shared"`)
		}
		if missingKeys := slices.DeleteFunc(slices.Clone(f.TopologyKeys), func(key string) bool { return n.Meta[key] != "" }); len(missingKeys) > 0 {
			add(n.Name, "incomplete topology metadata: "+strings.Join(missingKeys, ", "), "set it in the Nomad client's meta block, or change the levels in gangd's topology block")
		}
	}
	return out
}

func (f Facts) blobFindings() (out []client.Finding) {
	if err := f.Blob.Err; err != nil {
		return []client.Finding{{Where: "blob", Problem: fmt.Sprintf("gangd cannot write, read and delete objects in %s: %v", f.Blob.URL, err),
			Advice: "check the store's server, the url, the mount of a file:// store, and the permissions of gangd's user or credentials"}}
	}
	for _, id := range slices.Sorted(maps.Keys(f.Blob.Missing)) {
		out = append(out, client.Finding{Where: "blob", Problem: fmt.Sprintf("the result of gang %s is missing: %s", id, f.Blob.Missing[id]),
			Advice: "check that " + f.Blob.URL + " is the same store on the nodes and gangd's hosts: a directory must be on a shared file system"})
	}
	return out
}

var remedies = map[cluster.HealthCheck]string{
	cluster.CheckVersion:      "install the plugins that match gangd's version and restart Nomad; the node gets no new gang until then",
	cluster.CheckStateDir:     "free space or repair the file system; the node is probed every 5s and returns by itself",
	cluster.CheckDisk:         "free space on that file system, unless gangd has stopped the gang that filled it; the node returns by itself 10s later",
	cluster.CheckNetwork:      "check its network, firewall and advertise_addr: ranks need TCP on ephemeral ports and in port_range; the node is probed every 10s and returns by itself",
	cluster.CheckBlobStore:    "mount the shared file system of a file:// store at the same path as on the agents, or check the credentials in its Nomad client's environment; the node is probed every 10s and returns by itself",
	cluster.CheckGangFailures: "read the logs of the failed attempts; to keep the node out of service, run `nomad node eligibility -disable`",
}

// nodeFindings reports the node problems that the leader sees.
func (f Facts) nodeFindings() (out []client.Finding) {
	for _, n := range f.Nodes {
		add := func(problem, remedy string) {
			out = append(out, client.Finding{Where: cmp.Or(n.Name, n.ID), Problem: problem, Advice: remedy})
		}
		switch n.State {
		case client.NodeUnhealthy:
			add("node is unhealthy: "+n.Why, remedies[cmp.Or(cluster.HealthCheck(n.FailedCheck), cluster.CheckStateDir)])
		case client.NodeUnknown, client.NodeSilent, client.NodeDown, client.NodeFull:
			add(fmt.Sprintf("node is %s: %s", n.State, n.Why), "see docs/operate/troubleshooting.md#a-node-accepts-no-gangs")
		}
		if n.Plugin != "" && n.Plugin != f.Version && n.FailedCheck != string(cluster.CheckVersion) {
			add(fmt.Sprintf("plugin version %s differs from gangd version %s", n.Plugin, f.Version), "install the plugins that match gangd's version and restart Nomad; running gangs are not affected")
		}
		if problem := clockProblem(time.Duration(n.ClockAheadMillis) * time.Millisecond); problem != "" {
			add(problem, clockRemedy)
		}
		for _, g := range n.GPUs {
			if !g.Healthy && g.Job == "" && !g.AwaitsCheck && n.State == client.NodeReady {
				add(fmt.Sprintf("GPU %d is unhealthy: %s", g.Index, g.Reason), "see `gangd nodes "+n.Name+"`, and `gangd quarantine` if it is quarantined")
			}
		}
	}
	return out
}

// inconsistencies compares the leader's lanes with Nomad's jobs. The leader repairs most differences itself when it
// is notified of them, so this finds only those that it has missed.
func (f Facts) inconsistencies() (out []client.Finding) {
	if !f.IsLeader {
		return nil
	}
	out = f.strayJobFindings()
	for _, l := range f.Lanes {
		needsJob := l.State == gang.LaneIdle || l.State == gang.LaneBusy
		if needsJob && f.Nomad.Err == nil && f.Nomad.Jobs[l.ID] == "" {
			out = append(out, client.Finding{Where: "nomad", Problem: fmt.Sprintf("job %s is missing, but its lane is %s", l.Job, l.State),
				Advice: "`gangd doctor -fix` closes the lane and requeues its gang", Lane: string(l.ID)})
		}
	}
	return out
}
