package catalog

import (
	"cmp"
	"fmt"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

// Phase is the progress of a rollout.
type Phase string

// The phases, in order. The candidate gets requests only while Serving.
const (
	Prefetching Phase = "prefetching"
	Warming     Phase = "warming"
	Serving     Phase = "serving"
)

// Halted is the phase of a rollout whose candidate has proved to be broken. It can follow any other phase, and lasts
// until an operator rolls back, promotes a version or starts a rollout.
const Halted Phase = "halted"

const (
	maxWarmLanes = 4096
	// prefetchQuorum is the percentage of downloads that a rollout waits for, so that a few slow
	// or full disks do not stall it.
	prefetchQuorum = 90
)

// Rollout sends a share of a name's requests to a candidate version. The zero value is no rollout.
type Rollout struct {
	Digest  string `json:"digest"`
	Percent int    `json:"percent"`
	// Nodes is how many nodes prefetch the candidate; 0 means all.
	Nodes int   `json:"nodes,omitempty"`
	Warm  Lanes `json:"warm,omitzero"`
	Phase Phase `json:"phase"`
	// Started is when the rollout began, in Unix milliseconds. It tells the rollouts of a name apart.
	Started int64 `json:"started_ms,omitempty"`
	// Reason says why the rollout is Halted.
	Reason string `json:"reason,omitempty"`
}

// Lanes describes the lanes that load a candidate before it gets requests. If Count is 0, the candidate is loaded once.
type Lanes struct {
	Count    int    `json:"count"`
	Template string `json:"template"`
	GPUs     int    `json:"gpus"`
}

// Active reports whether there is a rollout.
func (r Rollout) Active() bool { return r.Digest != "" }

// Assignment says how a rollout has routed one request.
type Assignment struct {
	// Started identifies the rollout.
	Started int64 `json:"started_ms"`
	// Named is set if the request named its version, so that the rollout did not choose one.
	Named bool `json:"named,omitempty"`
	// Fallback is the current version, if the rollout chose the candidate. Otherwise it is zero.
	Fallback gang.Pin `json:"fallback,omitzero"`
}

// Assign returns the Assignment of a request that gets the given version, or nil if there is no rollout.
func (m Model) Assign(digest string, named bool) *Assignment {
	if !m.Rollout.Active() {
		return nil
	}
	assignment := &Assignment{Started: m.Rollout.Started, Named: named}
	if !named && digest != m.Current {
		assignment.Fallback = m.Pin(m.Current)
	}
	return assignment
}

// Start starts a rollout. If r has the same candidate as the active rollout, Start updates that rollout instead. It
// always sets the percentage. A zero Nodes or Warm in r keeps the active value, and a different value restarts the
// rollout at Prefetching. A halted rollout gives way only to another candidate, so that a script which raises the
// percentage step by step cannot undo the halt.
func (m *Model) Start(r Rollout) error {
	if err := m.checkNotHalted(r.Digest); err != nil {
		return err
	}
	active := m.Rollout
	if active.Phase == Halted {
		active = Rollout{}
	}
	switch {
	case r.Percent < 0 || r.Percent > 100:
		return gang.RefuseField("percent", "%d is not between 0 and 100", r.Percent)
	case r.Nodes < 0:
		return gang.RefuseField("nodes", "%d is negative", r.Nodes)
	case r.Warm.Count < 0 || r.Warm.Count > maxWarmLanes:
		return gang.RefuseField("warm_lanes", "%d is not between 0 and %d", r.Warm.Count, maxWarmLanes)
	case r.Warm.Count == 0 && r.Warm != Lanes{}:
		return gang.RefuseField("warm_lanes", "specify the number of lanes that the template and GPUs are for")
	case r.Digest == m.Current:
		return gang.RefuseField("version", "%s is already the current version", m.Pin(r.Digest))
	case active.Active() && active.Digest != r.Digest:
		return gang.Refuse("%s is being rolled out: promote it or roll back first", m.Pin(active.Digest))
	}
	r.Nodes = cmp.Or(r.Nodes, active.Nodes)
	if r.Warm.Count == 0 {
		r.Warm = active.Warm
	}
	if active.Active() {
		r.Started = active.Started
	}
	r.Phase = Prefetching
	if active.Active() && r.Nodes == active.Nodes && r.Warm == active.Warm {
		r.Phase = active.Phase
	}
	m.Rollout = r
	return nil
}

// CheckDownloads returns nil if the Prefetching phase is complete, or else an error that describes what it is waiting for.
func (r Rollout) CheckDownloads(nodes []weights.NodeStatus) error {
	ready := 0
	wanted := len(nodes)
	problem := ""
	if r.Nodes > 0 {
		wanted = min(wanted, r.Nodes)
	}
	for _, n := range nodes {
		if n.State == weights.Ready {
			ready++
		} else if n.Reason != "" {
			problem = fmt.Sprintf("; %s: %s", n.Name, n.Reason)
		}
	}
	if ready == 0 || ready*100 < wanted*prefetchQuorum {
		return fmt.Errorf("%d of %d nodes have the files%s", ready, wanted, problem)
	}
	return nil
}

// Halt stops the rollout r, unless an operator has replaced it since r was read.
func (m *Model) Halt(r Rollout, reason string) {
	if m.Rollout.Digest == r.Digest && m.Rollout.Started == r.Started {
		m.Rollout.Phase = Halted
		m.Rollout.Percent = 0
		m.Rollout.Reason = reason
	}
}

// checkNotHalted refuses a version that is the candidate of a halted rollout.
func (m Model) checkNotHalted(digest string) error {
	if m.Rollout.Phase != Halted || m.Rollout.Digest != digest {
		return nil
	}
	return gang.Refuse(`the rollout of %s has halted: %s; to use that version anyway, first run "gangd model rollback %s"`, m.Pin(digest), m.Rollout.Reason, m.Name)
}

// Advance moves the rollout r to its next phase, unless an operator has changed the rollout since r was read.
func (m *Model) Advance(r Rollout) {
	switch {
	case m.Rollout != r:
	case r.Phase == Prefetching:
		m.Rollout.Phase = Warming
	case r.Phase == Warming:
		m.Rollout.Phase = Serving
	}
}

// Promote makes a version current and ends any rollout. An empty digest means the candidate,
// which must be serving.
func (m *Model) Promote(digest string) error {
	if err := m.checkNotHalted(cmp.Or(digest, m.Rollout.Digest)); err != nil {
		return err
	}
	if digest == "" {
		if !m.Rollout.Active() {
			return gang.Refuse("%s has no rollout: start one, or name the version to promote", m.Name)
		}
		digest = m.Rollout.Digest
		if m.Rollout.Phase != Serving {
			return gang.Refuse("%s is still %s: wait, or name the version to promote it now", m.Pin(digest), m.Rollout.Phase)
		}
	}
	if digest != m.Current {
		m.Previous = m.Current
		m.Current = digest
	}
	m.Rollout = Rollout{}
	return nil
}

// RollBack ends the rollout, or else undoes the last promotion. A second RollBack does not return to the version that
// the first one rejected.
func (m *Model) RollBack() error {
	switch {
	case m.Rollout.Active():
		m.Rollout = Rollout{}
	case m.Previous != "":
		m.Current = m.Previous
		m.Previous = ""
	default:
		return gang.Refuse("%s has no rollout and no previous version", m.Name)
	}
	return nil
}

// Route returns the digest for the nth request. It spreads the candidate's requests evenly, so that the candidate's
// few lanes get no bursts.
func (m Model) Route(n uint64) string {
	percent := uint64(m.Rollout.Percent)
	if m.Rollout.Active() && m.Rollout.Phase == Serving && n%100*percent%100 < percent {
		return m.Rollout.Digest
	}
	return m.Current
}

// Main returns the digest of the version that gets most of the requests.
func (m Model) Main() string {
	if m.Rollout.Active() && m.Rollout.Phase == Serving && m.Rollout.Percent > 50 {
		return m.Rollout.Digest
	}
	return m.Current
}
