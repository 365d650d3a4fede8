package doctor

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// Agent is a gangd agent that is in Consul's catalog, or has left a status in Consul.
type Agent struct {
	Name string
	// CheckFailing means that the agent's Consul health check fails. ShouldRespond means that the check passes, and
	// that this is another agent of this installation.
	CheckFailing, ShouldRespond bool
	Health
}

// Health is an agent's own health report. Err is set if the agent did not respond.
type Health struct {
	Err error
	// ClockAhead is how far the agent's clock is ahead of that of the host that runs the checks.
	ClockAhead time.Duration
	Leading    bool
	// UnreadyReason is the reason why the agent could not take over as leader, or empty.
	UnreadyReason string
	Failing       Failing
}

// Failing marks the background tasks that are failing although the agent is ready.
type Failing struct{ Election, Mirror, Nomad bool }

const consulRemedy = "on its host, check that the Consul agent runs and reaches the servers (`consul catalog services`), and read gangd's log"

func (f Facts) agentFindings() (out []client.Finding) {
	for _, a := range f.Consul.Agents {
		add := func(problem, remedy string) {
			out = append(out, client.Finding{Where: a.Name, Problem: problem, Advice: remedy})
		}
		switch {
		case a.UnreadyReason != "" && f.Consul.Leader != "" && !f.Consul.LeaderIdle: // without a leader, no agent is ready
			add(fmt.Sprintf("the agent could not take over from %s, and answers %q", f.Consul.Leader, a.UnreadyReason),
				"wait a minute if it has just started; if it finds no leader, it is cut off from Consul: "+consulRemedy)
		case a.CheckFailing:
			add("the agent's Consul health check is failing", fmt.Sprintf("read the agent's log for the cause, or start it if it is not running; "+
				"if it was decommissioned, run `consul services deregister -id gangd:%s` on its host, and again with gangd-link:%[1]s", a.Name))
		case a.Err != nil && a.ShouldRespond:
			add(fmt.Sprintf("the agent is healthy in Consul's catalog, but does not answer: %v", a.Err), "check that it runs, and that the other agents reach its http.advertise address")
		}
		if a.Failing.Election {
			add("the agent cannot stand for election", `check its Consul token, and search its log for "leader election failed"`)
		}
		if a.Failing.Mirror {
			add("the agent's copy of the records is stale", `check its Consul token, and search its log for "failed to watch records"`)
		}
		if a.Failing.Nomad && f.Nomad.Err == nil {
			add("the agent cannot watch Nomad", `check its nomad block and its network, and search its log for "Nomad watch failed"`)
		}
		if problem := clockProblem(a.ClockAhead); problem != "" {
			add(problem, clockRemedy)
		}
	}
	return out
}
