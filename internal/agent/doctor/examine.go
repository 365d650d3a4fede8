package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// maxClockAhead is how far clocks may differ. Object stores refuse requests whose time
// is 15 min off; well before that logs and the times of gangs mislead.
const maxClockAhead = 5 * time.Second

const setClocks = "have both hosts set their clocks by NTP"

// clock is empty where it is near enough.
func clock(ahead time.Duration) string {
	switch {
	case ahead > maxClockAhead:
		return fmt.Sprintf("its clock is %s ahead of gangd's", ahead.Round(time.Second))
	case ahead < -maxClockAhead:
		return fmt.Sprintf("its clock is %s behind gangd's", -ahead.Round(time.Second))
	}
	return ""
}

// Examine tells all that is wrong: first what keeps gangd from working at all.
func Examine(f Facts) []Finding {
	found := []Finding{} // in JSON none is a list, too
	return append(found, slices.Concat(f.consul(), f.nomad(), f.blob(), f.nodes(), f.agreement())...)
}

func (f Facts) consul() (out []Finding) {
	add := func(problem, do string) { out = append(out, Finding{Where: "consul", Problem: problem, Do: do}) }
	if err := f.Consul.Err; err != nil {
		add(err.Error(), "start Consul, or correct address and token in the consul block of gangd's configuration")
		return out
	}
	if err := f.Consul.Leading; err != nil {
		add(fmt.Sprintf("no agent can lead: %v", err),
			"give its token the policy terraform/policies/gangd.consul.policy.hcl")
	}
	if f.Consul.Leader == "" {
		add("no agent leads", "start one with `gangd agent`; if one runs, its log says what keeps it from leading")
	}
	if f.Consul.Idle {
		add(fmt.Sprintf("%s holds the lock of the leader, and does not lead", f.Consul.Leader), "wait some seconds, as it may be taking over; "+
			"else the lock is that of an earlier process of it, which Consul has yet to miss: its log names the session to destroy")
	}
	for _, name := range f.Consul.Silent {
		out = append(out, Finding{Where: name, Problem: "Consul hears nothing of this agent", Do: fmt.Sprintf(
			"start it again; if it is gone for good, run `consul services deregister -id gangd:%s`, and the same with gangd-link:%[1]s, at its host's Consul", name)})
	}
	for _, name := range slices.Sorted(maps.Keys(f.Consul.ClocksAhead)) {
		if problem := clock(f.Consul.ClocksAhead[name]); problem != "" {
			out = append(out, Finding{Where: name, Problem: problem, Do: setClocks})
		}
	}
	for _, d := range f.Consul.Damaged {
		add(fmt.Sprintf("the record %s is damaged: %s", d.Key, d.Problem), d.Do)
	}
	return out
}

func (f Facts) nomad() (out []Finding) {
	add := func(where, problem, do string) {
		out = append(out, Finding{Where: where, Problem: problem, Do: do})
	}
	if err := f.Nomad.Err; err != nil {
		add("nomad", err.Error(), "start Nomad, or correct address, namespace and token in the nomad block of gangd's configuration")
		return out
	}
	for _, w := range f.Nomad.Warnings {
		problem, do, _ := strings.Cut(w, ": run ")
		add("nomad", problem, "run "+do)
	}
	for _, name := range slices.Sorted(maps.Keys(f.Nomad.Templates)) {
		add("nomad", fmt.Sprintf("gangs wait for template %s: %v", name, f.Nomad.Templates[name]), "register it with `nomad job run`: gangs whose turn comes before that fail")
	}
	for _, name := range slices.Sorted(maps.Keys(f.Nomad.Models)) {
		add("nomad", fmt.Sprintf("users may ask for model %s, which cannot run: %v", name, f.Nomad.Models[name]), "register its template with `nomad job run`, or take the model out of gangd's configuration: videos of it fail")
	}
	if len(f.Nomad.Nodes) == 0 {
		add("nomad", "there is no node for gangd", "start Nomad clients in the node pool that gangd's configuration names")
	}
	for _, n := range f.Nomad.Nodes {
		if !n.Ready {
			continue // gangd says so of those that matter
		}
		if n.Driver != "" {
			add(n.Name, "the task driver gang does not work: "+n.Driver, "put gangd-driver into the client's plugin_dir, with a plugin block, and restart its Nomad agent; its log says more")
		}
		if n.GPUs == 0 {
			add(n.Name, "Nomad sees no GPU that gangd could use", `put gangd-device into the client's plugin_dir, with a plugin block, and leave its grouping "gpu"`)
		}
		if lacks := slices.DeleteFunc(slices.Clone(f.Keys), func(key string) bool { return n.Meta[key] != "" }); len(lacks) > 0 {
			add(n.Name, "it does not say where it stands: "+strings.Join(lacks, ", "), "set that in the meta block of its Nomad client, or name other levels in gangd's topology block")
		}
	}
	return out
}

func (f Facts) blob() (out []Finding) {
	if err := f.Blob.Err; err != nil {
		return []Finding{{Where: "blob", Problem: fmt.Sprintf("gangd cannot write to %s, read and remove there: %v", f.Blob.URL, err),
			Do: "correct the url, or the rights of gangd's user or credentials"}}
	}
	for _, id := range slices.Sorted(maps.Keys(f.Blob.Missing)) {
		out = append(out, Finding{Where: "blob", Problem: fmt.Sprintf("the result of gang %s is not there: %s", id, f.Blob.Missing[id]),
			Do: "see that " + f.Blob.URL + " is one and the same store for the nodes and gangd's hosts: a directory must be a shared file system"})
	}
	return out
}

// nodes are those as gangd's leader sees them.
func (f Facts) nodes() (out []Finding) {
	for _, n := range f.Nodes {
		add := func(problem, do string) {
			out = append(out, Finding{Where: cmp.Or(n.Name, n.ID), Problem: problem, Do: do})
		}
		switch n.State {
		case cluster.NodeUnknown, cluster.NodeSilent, cluster.NodeDown, cluster.NodeFull:
			add(fmt.Sprintf("it is %s: %s", n.State, n.Why), "see the node states in docs/troubleshooting.md")
		}
		if n.Plugin != "" && n.Plugin != f.Version {
			add(fmt.Sprintf("its plugins are of version %s, and gangd of %s", n.Plugin, f.Version), "put the plugins of gangd's version there, and restart its Nomad agent; gangs run on")
		}
		if problem := clock(time.Duration(n.ClockAheadMillis) * time.Millisecond); problem != "" {
			add(problem, setClocks)
		}
		for _, g := range n.GPUs {
			if !g.Healthy && g.Job == "" && n.State == cluster.NodeReady {
				add(fmt.Sprintf("GPU %d is out of order: %s", g.Index, g.Reason), "see `gangd nodes "+n.Name+"`, and `gangd quarantine` if it is in quarantine")
			}
		}
	}
	return out
}

// agreement compares what the leader knows with what there is. It mends most of that
// itself as it hears of it; what is found here it has not heard of.
func (f Facts) agreement() (out []Finding) {
	if !f.Leads {
		return nil
	}
	for _, lane := range slices.Sorted(maps.Keys(f.Nomad.Jobs)) {
		if job := f.Nomad.Jobs[lane]; !f.Known[lane] {
			out = append(out, Finding{Where: "nomad", Problem: fmt.Sprintf("job %s is of a lane that does not exist", job), Do: "`gangd doctor -fix` purges it", Job: job})
		}
	}
	for _, l := range f.Lanes {
		held := l.State == gang.LaneIdle || l.State == gang.LaneBusy
		if held && f.Nomad.Err == nil && f.Nomad.Jobs[l.ID] == "" {
			out = append(out, Finding{Where: "nomad", Problem: fmt.Sprintf("the job %s of a lane that is %s is gone", l.Job, l.State),
				Do: "`gangd doctor -fix` has the lane closed, and its gang queued again", Lane: l.ID})
		}
	}
	for _, id := range f.Blob.Checkpoints {
		// Of those that have ended the leader removes them. One that was set aside may be put
		// right, and goes on from them.
		if !f.Gangs[id] && f.Consul.Err == nil && !f.Consul.Gangs[id] {
			out = append(out, Finding{Where: "blob", Problem: fmt.Sprintf("checkpoints of gang %s lie there, and there is no such gang", id), Do: "`gangd doctor -fix` removes them", Checkpoints: id})
		}
	}
	return out
}
