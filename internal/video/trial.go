package video

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video/canary"
)

// TrialPrefix is the Consul key prefix of trials.
const TrialPrefix = "trials/"

// Trial records how the videos of a model's latest rollout have done. It is written in the same transaction as the
// video that changes it, so each video counts once.
type Trial struct {
	Version int `json:"v"`
	// Model is the name in the registry, and Started is the rollout's catalog.Rollout.Started.
	Model   string `json:"model"`
	Started int64  `json:"started_ms"`
	// Updated is when the record last changed, in Unix milliseconds.
	Updated int64 `json:"updated_ms"`
	// Results is keyed by the digest of a version.
	Results  map[string]catalog.Results `json:"results,omitempty"`
	Evidence canary.Evidence            `json:"evidence,omitzero"`
	// Broken says why the candidate is broken. It is empty until the evidence shows that, and then never changes.
	Broken string `json:"broken,omitempty"`
}

func trialKey(model string) string { return TrialPrefix + strings.ReplaceAll(model, "/", "~") }

// DecodeTrial decodes and validates a stored trial.
func DecodeTrial(key string, value []byte) (*Trial, error) {
	t := new(Trial)
	return t, gang.Decode(key, value, t, func(key string) error {
		switch {
		case trialKey(t.Model) != key:
			return fmt.Errorf("record belongs to model %q", t.Model)
		case t.Evidence.Regressions() < 0:
			return errors.New("counts must not be negative")
		}
		return nil
	})
}

// trial is a Trial with the flags needed to write it to Consul.
type trial struct {
	Trial
	dirty, removed bool
}

func (t *trial) dirtyFlag() *bool { return &t.dirty }

func (t *trial) change() gang.Change {
	change := gang.Change{Key: trialKey(t.Model)}
	if !t.removed {
		change.Value = gang.Encode(&t.Trial)
	}
	return change
}

// RolloutResults returns the results of a rollout's videos, keyed by the digest of their version.
func (m *StateMachine) RolloutResults(model string, started int64) map[string]catalog.Results {
	if t := m.findTrial(model, started); t != nil {
		return maps.Clone(t.Results) // the values are replaced, and never modified
	}
	return nil
}

// WhyBroken returns why a rollout's candidate is broken, or "" if its videos do not show that.
func (m *StateMachine) WhyBroken(model string, started int64) string {
	if t := m.findTrial(model, started); t != nil {
		return t.Broken
	}
	return ""
}

func (m *StateMachine) findTrial(model string, started int64) *trial {
	if t := m.trials[model]; t != nil && t.Started == started {
		return t
	}
	return nil
}

// trialOf returns the trial that a video takes part in. It returns nil if the video was accepted outside a rollout, or
// if a later rollout has begun.
func (m *StateMachine) trialOf(r *Record) *trial {
	if r.Rollout == nil {
		return nil
	}
	return m.findTrial(r.weights().Name, r.Rollout.Started)
}

// beginTrial begins a trial for the first video of a rollout. That trial replaces the one of the model's previous rollout.
func (m *StateMachine) beginTrial(r *Record) {
	if r.Rollout == nil {
		return
	}
	if latest := m.trials[r.weights().Name]; latest != nil && latest.Started >= r.Rollout.Started {
		return
	}
	t := &trial{Trial: Trial{Version: gang.SchemaVersion, Model: r.weights().Name, Started: r.Rollout.Started}}
	m.trials[t.Model] = t
	m.touchTrial(t)
}

func (m *StateMachine) touchTrial(t *trial) {
	t.Updated = m.millis()
	m.markDirty(t)
}

// countRender adds the video's current render to its trial's results. Test videos are omitted, because they are no requests.
func (m *StateMachine) countRender(r *Record, result catalog.Results) {
	t := m.trialOf(r)
	if t == nil || r.Rollout.Test {
		return
	}
	if t.Results == nil {
		t.Results = make(map[string]catalog.Results)
	}
	digest := r.weights().Digest
	t.Results[digest] = t.Results[digest].Plus(result)
	m.touchTrial(t)
}

// weighEvidence adds a video whose last render has ended to its trial's evidence. faulty says whether that render was.
func (m *StateMachine) weighEvidence(r *Record, faulty bool) {
	t := m.trialOf(r)
	if t == nil || t.Broken != "" || r.Rollout.Named {
		return
	}
	m.touchTrial(t)
	switch {
	case r.hasFallback(): // a faulty render on the candidate is never the last
		t.Evidence.AddSuccess()
	case !r.renderedAgain() || r.Rollout.First.Fault == "":
		t.Evidence.AddCurrent(faulty)
	case !faulty:
		m.addRegression(t, r)
	}
}

// addRegression counts a video that only the current version rendered well. It then halts the rollout, or asks for
// test videos, if the evidence calls for that.
func (m *StateMachine) addRegression(t *trial, r *Record) {
	first := r.Rollout.First
	tenant := r.Tenant
	if r.Rollout.Test {
		tenant = ""
	}
	t.Evidence.AddRegression(tenant, first.Nodes)
	switch {
	case t.Evidence.Broken():
		t.Broken = fmt.Sprintf("%d videos, including any tests, failed on it and then succeeded on the current version; gang %s: %s",
			t.Evidence.Regressions(), r.ID.GangID(), cmp.Or(first.Why, first.Fault))
		m.wakeCandidateVideos(t)
	case t.Evidence.StartTests():
		m.emit(RenderTests{
			Model:     r.Plan.Model,
			Candidate: first.Weights,
			Round:     t.Evidence.TestedAt,
			Rollout:   Rollout{Assignment: catalog.Assignment{Started: t.Started, Fallback: r.weights()}, Test: true},
		})
	}
}

// wakeCandidateVideos makes the next tick check the unfinished videos of a broken candidate, and so withdraw them.
func (m *StateMachine) wakeCandidateVideos(t *trial) {
	m.bySeq.Scan(func(_ uint64, v *entry) bool {
		if !v.rec.State.Terminal() && v.rec.hasFallback() && m.trialOf(&v.rec) == t {
			m.scheduleWakeup(v, m.millis())
		}
		return true
	})
}

// pruneTrials removes the trials that have had no video for as long as usage is kept.
func (m *StateMachine) pruneTrials() {
	for _, model := range slices.Sorted(maps.Keys(m.trials)) {
		if t := m.trials[model]; m.millis()-t.Updated > usageRetention.Milliseconds() {
			t.removed = true
			m.markDirtyInBulk(t)
			delete(m.trials, model)
		}
	}
}
