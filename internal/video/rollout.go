package video

import (
	"cmp"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Rollout is a video's part in a rollout of its model's weights.
//
// Invariant: a video has a fallback exactly while it is on a candidate that it did not ask for. Such a video ends on
// the candidate only with a good render, or by cancellation or expiry. Anything else moves it to the fallback, where a
// second gang renders it. That happens at most once, and does not change its price.
type Rollout struct {
	catalog.Assignment
	// Test is set for a video that gangd requested itself, to examine the candidate.
	Test bool `json:"test,omitempty"`
	// Withdrawn is set if the video must leave the candidate, which has proved to be broken. Its gang is then stopped.
	Withdrawn bool `json:"withdrawn,omitempty"`
	// Render describes the current render, once its gang has ended.
	Render Render `json:"render,omitzero"`
	// First is the render on the candidate. It is nil until the video moves to the fallback.
	First *FirstRender `json:"first,omitempty"`
}

// Render is what a trial needs to know about a gang that has ended.
type Render struct {
	// QueueOrder is the gang's place in the queue, which a second gang takes over.
	QueueOrder uint64 `json:"queue_order,omitempty"`
	// Nodes are the IDs of the nodes of the last attempt.
	Nodes []string `json:"nodes,omitempty"`
	// Crashed is set if the model's runner made an attempt fail, even if a later attempt succeeded. A gang on the
	// candidate has no retries, so this is what makes the two versions comparable.
	Crashed bool `json:"crashed,omitempty"`
	// GPUMillis is the GPU time of the run, without loading. It is 0 unless the gang succeeded in one attempt.
	GPUMillis int64 `json:"gpu_ms,omitempty"`
}

// FirstRender is a video's render on the candidate, which was not used.
type FirstRender struct {
	Weights gang.Pin `json:"weights"`
	// Fault is the code of the render's failure or warning. It is empty if the model cannot be the cause.
	Fault string `json:"fault,omitempty"`
	// Why describes the fault. It is empty if it could quote a customer's prompt.
	Why   string   `json:"why,omitempty"`
	Nodes []string `json:"nodes,omitempty"`
	// GPUMillis is the first gang's part of Record.GPUMillis.
	GPUMillis int64 `json:"gpu_ms,omitempty"`
}

// DoubtfulWarnings are the codes of the warnings that suggest broken weights. The others depend on the request or on
// the template, which both versions share.
var DoubtfulWarnings = []string{"mostly_black", "mostly_still"}

// doubtOf returns the code of the first doubtful warning, or "".
func doubtOf(warnings []Warning) string {
	for _, w := range warnings {
		if slices.Contains(DoubtfulWarnings, w.Code) {
			return w.Code
		}
	}
	return ""
}

// weights returns the version that renders the video. The video must have one.
func (r *Record) weights() gang.Pin { return r.Plan.Gang.Pins[0] }

func (r *Record) hasFallback() bool { return r.Rollout != nil && r.Rollout.Fallback != gang.Pin{} }

func (r *Record) renderedAgain() bool { return r.Rollout != nil && r.Rollout.First != nil }

// infraRetries returns how often the video's current gang may be restarted. On the candidate, the fallback takes the
// place of retries, each of which would have to load the model again.
func (r *Record) infraRetries() int {
	if r.hasFallback() {
		return 0
	}
	return r.Plan.Gang.InfraRetries
}

// hangTimeouts returns the hang timeouts of the video's current gang. On the candidate, the defaults are short enough
// to leave the fallback time before the deadline. Test videos are exempt, so that they can warm a lane that is only
// slow to compile.
func (r *Record) hangTimeouts() gang.HangTimeouts {
	timeouts := r.Plan.Gang.Timeouts
	if !r.hasFallback() || r.Rollout.Test || r.Plan.DeadlineSeconds == 0 {
		return timeouts
	}
	deadline := time.Duration(r.Plan.DeadlineSeconds) * time.Second
	run := time.Duration(r.Plan.RunMillis) * time.Millisecond
	return timeouts.WithShorterDefaults(max(deadline/3, 2*run))
}

// GangID returns the ID of the gang that renders the video now.
func (r *Record) GangID() gang.ID {
	if r.renderedAgain() {
		return r.ID.SecondGangID()
	}
	return r.ID.GangID()
}

// editRollout returns the video's Rollout for modification. It makes a copy first, because views share the old one.
func (m *StateMachine) editRollout(v *entry) *Rollout {
	v.rec.Rollout = new(*v.rec.Rollout)
	m.markDirty(v)
	return v.rec.Rollout
}

// avoidSuspectNode keeps a candidate's video, whose gang is about to be submitted, off the node that may be causing
// the candidate's faults. Only a test video waits for another node.
func (m *StateMachine) avoidSuspectNode(r *Record) {
	t := m.trialOf(r)
	if t == nil || !r.hasFallback() || t.Evidence.OnlyNode != "" {
		return
	}
	if node := t.Evidence.SuspectNode(); node != "" {
		r.Plan.Gang.Suspect = &gang.SuspectNode{Node: node, Refuse: r.Rollout.Test}
	}
}

// recordRender stores what the video's trial needs to know about its gang, which has ended.
func (m *StateMachine) recordRender(v *entry, g *ganginfo.Status) {
	t := m.trialOf(&v.rec)
	if t == nil {
		return
	}
	render := Render{QueueOrder: cmp.Or(g.Order, g.Seq)}
	for _, attempt := range g.Attempts {
		render.Crashed = render.Crashed || attempt.Party == gang.PartyGang
	}
	if last := g.EndedAttempt(); last != nil {
		for _, member := range last.Members {
			render.Nodes = append(render.Nodes, member.Node)
		}
		render.Nodes = slices.Compact(slices.Sorted(slices.Values(render.Nodes)))
	}
	if g.State == gang.Succeeded && g.Attempt == 1 {
		render.GPUMillis = g.RunMillis * int64(g.Members.GPUs())
	}
	m.editRollout(v).Render = render
	only := &t.Evidence.OnlyNode
	switch suspect := v.rec.Plan.Gang.Suspect; {
	case suspect.WasOnlyChoice(&g.Record):
		*only = suspect.Node
		m.touchTrial(t)
	case *only != "" && len(render.Nodes) > 0 && !slices.Contains(render.Nodes, *only): // another node has joined or returned
		*only = ""
		m.touchTrial(t)
	}
}

// failRender handles a render that produced no usable video. It moves the video to its fallback if it has one, and
// otherwise ends it in the given state.
func (m *StateMachine) failRender(v *entry, to State, why *Failure) {
	r := &v.rec
	if r.Rollout == nil {
		m.finish(v, to, why)
		return
	}
	cause := why.Code
	if cause == CodeInfrastructure && r.Rollout.Render.Crashed {
		cause = CodeGeneration
	}
	modelAtFault := r.Rollout.Render.Crashed || cause == CodeInvalidOutput || cause == CodeOutputFrames
	switch {
	case r.hasFallback() && modelAtFault:
		m.countRender(r, failedResult(cause, true))
		m.renderAgain(v, cause, why.Message)
	case r.hasFallback():
		m.countRender(r, failedResult(cause, true))
		m.renderAgain(v, "", why.Message)
	default:
		m.countRender(r, failedResult(cause, false))
		if modelAtFault {
			m.weighEvidence(r, true)
		}
		m.finish(v, to, why)
	}
}

// rejectDoubtfulRender moves a video with a doubtful warning to its fallback, and reports whether it did. A video that
// has no fallback is published with the warning.
func (m *StateMachine) rejectDoubtfulRender(v *entry, warnings []Warning) bool {
	doubt := doubtOf(warnings)
	if doubt == "" || !v.rec.hasFallback() {
		return false
	}
	m.countRender(&v.rec, failedResult(doubt, true))
	m.renderAgain(v, doubt, "the output has a warning")
	return true
}

// acceptRender counts a render that has passed validation.
func (m *StateMachine) acceptRender(r *Record) {
	if r.Rollout == nil {
		return
	}
	result := catalog.Results{Succeeded: 1}
	if millis := r.Rollout.Render.GPUMillis; millis > 0 {
		result.Videos = catalog.Timing{Work: r.Plan.work(), GPUMillis: millis}
	}
	m.countRender(r, result)
	m.weighEvidence(r, r.Rollout.Render.Crashed || doubtOf(r.Warnings) != "")
}

func failedResult(cause string, renderedAgain bool) catalog.Results {
	var result catalog.Results
	if cause == CodeOutputFrames {
		result.Blocked = 1
	} else {
		result.Failed = map[string]int64{cause: 1}
	}
	if renderedAgain {
		result.RenderedAgain = 1
	}
	return result
}

// work returns the size of a video's render, as its megapixels times its frames times its steps.
func (p *Plan) work() float64 {
	size, _ := ParseSize(p.Size) // planning has validated it
	return float64(size.Width*size.Height) / 1e6 * float64(p.Frames) * float64(max(1, p.Steps))
}

// withdrawIfBroken marks an unfinished video on a candidate that has proved to be broken.
func (m *StateMachine) withdrawIfBroken(v *entry) {
	r := &v.rec
	if !r.hasFallback() || r.Rollout.Withdrawn || r.State.Terminal() {
		return
	}
	if t := m.trialOf(r); t != nil && t.Broken != "" {
		m.editRollout(v).Withdrawn = true
	}
}

func (r *Record) withdrawn() bool {
	return r.Rollout != nil && r.Rollout.Withdrawn && (r.State == Scheduled || r.State == Running)
}

// finishWithdrawal moves a withdrawn video, whose gang has stopped, to its fallback. A test video has no further use.
func (m *StateMachine) finishWithdrawal(v *entry) {
	const why = "the rollout has halted"
	if v.rec.Rollout.Test {
		m.finish(v, Cancelled, &Failure{CodeCancelled, why})
		return
	}
	m.renderAgain(v, "", why)
}

// renderAgain discards a video's render on the candidate, whose gang has ended, and starts a second gang on the
// fallback. fault becomes FirstRender.Fault, and why is logged.
func (m *StateMachine) renderAgain(v *entry, fault, why string) {
	r := &v.rec
	m.emit(Log{"rendering a video again on the current version", []any{"video", r.ID, "gang", r.GangID(), "candidate", r.weights().String(), "cause", why}})
	rollout := m.editRollout(v)
	fallback := rollout.Fallback
	rollout.First = &FirstRender{Weights: r.weights(), Fault: fault, Nodes: rollout.Render.Nodes, GPUMillis: r.GPUMillis}
	if rollout.Test || fault == CodeInvalidOutput {
		rollout.First.Why = truncateMessage(why)
	}
	rollout.Fallback = gang.Pin{}
	rollout.Withdrawn = false
	r.Plan.Gang.QueueOrder = rollout.Render.QueueOrder
	rollout.Render = Render{}

	r.Plan.Gang.Model = fallback.String()
	r.Plan.Gang.Pins = gang.Pins{fallback}
	r.Plan.Gang.Suspect = nil
	r.Files = nil
	r.Warnings = nil
	r.Verdicts = slices.DeleteFunc(slices.Clone(r.Verdicts), func(verdict Verdict) bool { return verdict.Stage == "output" })

	v.step = 0
	v.steps = 0
	v.node = ""
	v.setGangExists(false)
	if r.State == Scheduled {
		v.resetTask()
		m.notifyWatchers(v)
	} else if !m.transition(v, Scheduled) {
		return
	}
	m.startNextTask(v)
}
