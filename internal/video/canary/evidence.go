// Package canary decides whether a rollout's candidate is worse than the current version. It does no I/O.
//
// A render is faulty if the model crashes, reports an error, or produces a video that is invalid, doubtful or blocked.
// One fault proves little, because the request or the node may be its cause. So a video with a faulty render on the
// candidate is rendered again on the current version. If that render is good, the video is a regression. A bad request
// is faulty on both versions, and is thus no regression.
//
// The candidate is broken if both of these hold:
//
//   - It has at least minRegressions regressions.
//   - Their share of its renders is significantly higher than the current version's share of faulty renders. A model
//     that fails now and then has regressions by chance, even against itself. Bad requests count only for the current
//     version, where nothing tells them from other faults, so no number of them can cause a halt.
//
// Both must still hold without the regressions of any one tenant, and without those of any one node. On a cluster with
// one tenant, or with one lane for the candidate, customers' videos alone can never show that. gangd therefore adds
// test videos of its own, on another node, once the candidate is under suspicion.
package canary

import (
	"maps"
	"slices"
)

const (
	minRegressions = 3
	// suspicious is the number of regressions after which the first test videos are rendered.
	suspicious = 2
	// TestVideos is the number of test videos in one round.
	TestVideos = minRegressions
	// significance is the acceptable chance of a false alarm. It is divided by the number of the candidate's renders,
	// because the evidence is examined again after each of them.
	significance = 0.05
	// minSample is the number of the current version's renders below which second renders count too.
	minSample = 30
	// maxSources limits the tenants, and the nodes, whose regressions are counted separately.
	maxSources = 64
)

// Tally counts the renders of one version.
type Tally struct {
	Renders int `json:"renders,omitempty"`
	Faults  int `json:"faults,omitempty"`
}

func (t *Tally) add(faulty bool) {
	t.Renders++
	if faulty {
		t.Faults++
	}
}

// Evidence is what the videos of one rollout have shown. The zero value is no evidence.
type Evidence struct {
	Current Tally `json:"current,omitzero"`
	// Candidate omits bad requests, so its faults are the regressions.
	Candidate Tally `json:"candidate,omitzero"`
	// ByTenant counts the regressions of each tenant, and ByNode those whose faulty render used each node.
	ByTenant sources `json:"by_tenant,omitempty"`
	ByNode   sources `json:"by_node,omitempty"`
	// OnlyNode names a node without which the cluster cannot render the model, so that nodes cannot be compared. It
	// is empty if there is no such node, or none is known.
	OnlyNode string `json:"only_node,omitempty"`
	// TestedAt is the number of regressions at which the last round of test videos began.
	TestedAt int `json:"tested_at,omitempty"`
}

// Regressions returns the number of regressions.
func (e *Evidence) Regressions() int { return e.Candidate.Faults }

// AddCurrent counts a video that only the current version has rendered.
func (e *Evidence) AddCurrent(faulty bool) { e.Current.add(faulty) }

// AddSuccess counts a video that the candidate has rendered well.
func (e *Evidence) AddSuccess() { e.Candidate.add(false) }

// AddRegression counts a video that only the current version rendered well. tenant is empty for a test video. nodes are
// those of the faulty render.
func (e *Evidence) AddRegression(tenant string, nodes []string) {
	e.Candidate.add(true)
	// Good second renders are no fair sample of the current version. They count only while there is little else, as
	// in a rollout at 100%.
	if e.Current.Renders < minSample {
		e.Current.add(false)
	}
	if tenant != "" {
		e.ByTenant = e.ByTenant.add(tenant)
	}
	for _, node := range nodes {
		e.ByNode = e.ByNode.add(node)
	}
}

// Broken reports whether the evidence shows that the candidate is worse than the current version.
func (e *Evidence) Broken() bool {
	_, ofOneTenant := e.ByTenant.largest()
	_, ofOneNode := e.ByNode.largest()
	return e.brokenWithout(ofOneTenant) && (e.OnlyNode != "" || e.brokenWithout(ofOneNode))
}

// brokenWithout examines the evidence that remains after some of the regressions are set aside.
func (e *Evidence) brokenWithout(regressions int) bool {
	if e.Regressions()-regressions < minRegressions {
		return false
	}
	candidate := Tally{Renders: e.Candidate.Renders - regressions, Faults: e.Candidate.Faults - regressions}
	return chanceOfExcess(candidate, e.Current) < significance/float64(candidate.Renders)
}

// SuspectNode returns the node that has most of the regressions, or "". The candidate's videos should avoid it: they
// then either succeed, or show that the node is not the cause.
func (e *Evidence) SuspectNode() string {
	node, regressions := e.ByNode.largest()
	if regressions < suspicious || 2*regressions <= e.Regressions() {
		return ""
	}
	return node
}

// StartTests reports whether a round of test videos is due, and records that it has begun. A round is due each time
// that the regressions have doubled, so a tenant cannot make gangd render many.
func (e *Evidence) StartTests() bool {
	if e.Regressions() < max(suspicious, 2*e.TestedAt) {
		return false
	}
	e.TestedAt = e.Regressions()
	return true
}

// sources counts regressions by the name of a tenant or the ID of a node.
type sources map[string]int

// add counts a regression. When the map is full, a new source replaces the smallest one and inherits its count. A
// count can therefore be too high, but a large source is never underestimated (the Space-Saving algorithm).
func (s sources) add(name string) sources {
	if s == nil {
		s = make(sources)
	}
	if s[name] == 0 && len(s) >= maxSources {
		smallest := slices.MinFunc(slices.Sorted(maps.Keys(s)), s.compare)
		s[name] = s[smallest]
		delete(s, smallest)
	}
	s[name]++
	return s
}

// largest returns the source with the most regressions, and their number.
func (s sources) largest() (name string, regressions int) {
	if len(s) == 0 {
		return "", 0
	}
	name = slices.MaxFunc(slices.Sorted(maps.Keys(s)), s.compare)
	return name, s[name]
}

func (s sources) compare(a, b string) int { return s[a] - s[b] }
