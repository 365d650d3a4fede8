package video

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/fleet/catalog"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video/canary"
)

const rolloutStarted = 1000

var (
	currentPin   = gang.Pin{Kind: gang.PinModel, Name: "clip", Digest: strings.Repeat("a", 64)}
	candidatePin = gang.Pin{Kind: gang.PinModel, Name: "clip", Digest: strings.Repeat("b", 64)}
)

// route pins a video as the registry does during a rollout.
func route(r *Record, toCandidate bool) {
	pin := currentPin
	r.Rollout = &Rollout{Assignment: catalog.Assignment{Started: rolloutStarted}}
	if toCandidate {
		pin = candidatePin
		r.Rollout.Fallback = currentPin
	}
	r.Plan.Gang.Model = pin.String()
	r.Plan.Gang.Pins = gang.Pins{pin}
}

// createTests creates a round of test videos, as the service does.
func (w *world) createTests(a RenderTests) {
	for i := range canary.TestVideos {
		r := request(gang.WarmupTenant, fmt.Sprint("test", a.Round, i), nil)
		route(&r, true)
		r.Rollout = &a.Rollout
		r.Plan.Cost = 0
		w.step(Create{Record: r})
	}
}

// ending is how one attempt ends.
type ending string

const (
	good     ending = ""
	crashes  ending = "crashes"
	refuses  ending = "refuses the request"
	nodeDies ending = "loses its node"
	black    ending = "renders black"
	darkens  ending = "renders mostly black"
	blocked  ending = "is blocked by moderation"
)

// attempt is what decides how a simulated attempt ends.
type attempt struct {
	candidate    bool
	tenant, node string
	params       string
}

// renderer simulates the cluster's GPUs. Like warm lanes, it keeps each version on the same node, unless a gang avoids
// that node.
type renderer struct {
	nodes  []string
	ending func(attempt) ending
	output map[gang.ID]ending
}

func (r *renderer) run(g *ganginfo.Status) {
	a := attempt{candidate: g.Spec.Model == candidatePin.String(), tenant: g.Spec.Tenant, params: string(g.Spec.Params)}
	choice := g.Failures
	if !a.candidate {
		choice += len(r.nodes) - 1
	}
	if g.Spec.Suspect != nil && g.Spec.Suspect.Node == r.nodes[choice%len(r.nodes)] {
		choice++
	}
	a.node = r.nodes[choice%len(r.nodes)]
	g.Members = gang.Placement{{Node: a.node, GPUs: []int{0}}}
	g.GPUMillis += 1500
	g.RunMillis += 1000

	ended := gang.Attempt{N: g.Attempt, Members: []gang.AttemptMember{{Node: a.node}}}
	switch end := r.ending(a); end {
	case crashes, nodeDies:
		ended.Party = map[ending]gang.Party{crashes: gang.PartyGang, nodeDies: gang.PartyNode}[end]
		g.Why = string(end)
		g.Failures++
		g.State = gang.Queued
		if g.Failures > g.Spec.InfraRetries {
			g.State = gang.Failed
		}
	case refuses:
		ended.Party = gang.PartyGang
		g.State = gang.Failed
	default:
		r.output[g.ID] = end
		g.State = gang.Succeeded
		g.Artifact = &gang.Artifact{Key: "artifacts/" + string(g.ID) + "/x.mp4"}
	}
	g.AddAttempt(ended)
}

func (r *renderer) inspect(in Inspected, id gang.ID) Input {
	switch r.output[id] {
	case black:
		in.Failure = &Failure{CodeInvalidOutput, "The video is entirely black."}
	case darkens:
		in.Warnings = []Warning{{Code: "mostly_black"}}
	case blocked:
		in.Verdict.Flagged = true
	}
	return in
}

// rolloutWorld sends videos through a rollout at 50%.
type rolloutWorld struct {
	*world
	random *rand.Rand
	videos []ID
}

func newRolloutWorld(t *testing.T, seed uint64, nodes int, end func(attempt) ending) *rolloutWorld {
	w := &rolloutWorld{world: newWorld(t), random: rand.New(rand.NewPCG(seed, 0))}
	w.unchecked = true
	w.renderer = &renderer{ending: end, output: map[gang.ID]ending{}}
	for i := range nodes {
		w.renderer.nodes = append(w.renderer.nodes, fmt.Sprint("node-", i))
	}
	return w
}

// failOverAtRandom makes the agent crash in about one step of 50, after committing only some of its writes.
func (w *rolloutWorld) failOverAtRandom() {
	w.committedBeforeCrash = func(n int) int { return w.random.IntN(n + 1) }
	w.choose = func(what string, outcomes []string) string {
		if what == "the agent" && w.random.IntN(50) == 0 {
			return "crashes"
		}
		return outcomes[0]
	}
}

func (w *rolloutWorld) whyBroken() string { return w.machine.WhyBroken("clip", rolloutStarted) }

// send requests a video, and lets a few events happen, so that several videos are unfinished at a time.
func (w *rolloutWorld) send(tenant, prompt string) {
	r := request(tenant, fmt.Sprint(len(w.videos)), func(r *Request) { r.Prompt = prompt })
	route(&r, len(w.videos)%2 == 0 && w.whyBroken() == "")
	for responded := false; !responded; {
		_, responded = w.create(r)
	}
	w.videos = append(w.videos, r.ID)
	for range w.random.IntN(24) {
		w.advance()
	}
	w.tick(0)
}

// finish lets all videos end, and checks that each was charged once.
func (w *rolloutWorld) finish() {
	w.checkInvariants()
	for range 3 {
		w.settle()
		w.tick(0)
	}
	w.settle()
	w.checkSettled()
}
