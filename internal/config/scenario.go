package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

// Limits of a scenario.
const (
	maxNodes = 20_000
	maxGangs = 200_000
)

// Scenario is a cluster, a workload, and what happens to both.
type Scenario struct {
	// Rules are what the engine is told of levels, tiers, tenants and models.
	Rules scheduler.Config
	// Nodes are in the order of the file.
	Nodes []cluster.Spec
	// Gangs and Events are in the order of the file. Those of one moment happen
	// in the order of their lines.
	Gangs  []ScenarioGang
	Events []ScenarioEvent
	// Weights is nil if every node has every model on disk.
	Weights *ScenarioWeights
	// Capacity has no pools if the cluster is fixed.
	Capacity ScenarioCapacity
	// LaneIdle is how long an idle lane stays open. If nil, lanes never time out.
	LaneIdle *time.Duration
	// ParkedModels is how many models a lane keeps in host RAM beside its active one; 0 disables parking.
	ParkedModels int
}

// EngineRules are the rules with a block for the tenant of each gang. Tenants need
// none; but an engine bounds how many it takes that nobody named, and who writes a
// scenario has named them.
func (s *Scenario) EngineRules() scheduler.Config {
	rules := s.Rules
	rules.Tenants = slices.Clone(rules.Tenants)
	named := make(map[string]bool)
	for _, t := range rules.Tenants {
		named[t.Name] = true
	}
	for _, g := range s.Gangs {
		if name := g.Spec.Tenant; !named[name] {
			named[name] = true
			rules.Tenants = append(rules.Tenants, scheduler.Tenant{Name: name, Weight: 1})
		}
	}
	return rules
}

// ScenarioGang is a gang that arrives.
type ScenarioGang struct {
	ID gang.ID
	// Spec is shared by the gangs of one block, unless they have a deadline.
	Spec *gang.Spec
	At   time.Duration
	// Duration is its true run time at its preferred size and at speed 1, of
	// which the engine knows the estimate alone.
	Duration time.Duration
	// Deadline is the time after At by which it should have finished, or 0. See SetDeadline.
	Deadline time.Duration
	// Upload is the time to upload its checkpoint, or to download it. It is 0 without a checkpoint_size.
	Upload time.Duration
	// Exit is nil where no member fails.
	Exit *Exit
	Line int
}

// SetDeadline sets a deadline relative to At, and gives the gang its own Spec with that
// deadline on the simulation's clock, which starts at the Unix epoch. Zero changes nothing.
func (g *ScenarioGang) SetDeadline(after time.Duration) {
	if after == 0 {
		return
	}
	spec := *g.Spec
	spec.DeadlineMillis = max((g.At + after).Milliseconds(), 1) // 0 would mean no deadline
	g.Spec = &spec
	g.Deadline = after
}

// Exit is the failure of a member, once, when the run has come to After.
type Exit struct {
	Member    int
	After     time.Duration
	Retryable bool
}

// EventKind is one of those below.
type EventKind string

// The kinds of events.
const (
	NodeDown   EventKind = "node_down"
	NodeUp     EventKind = "node_up"
	GPUBad     EventKind = "gpu_bad"
	GPUOK      EventKind = "gpu_ok"
	Drain      EventKind = "drain"
	Undrain    EventKind = "undrain"
	SpotNotice EventKind = "spot_notice"
	Slow       EventKind = "slow"
	Cancel     EventKind = "cancel"
)

// ScenarioEvent is what happens to a node, a GPU or a gang.
type ScenarioEvent struct {
	At   time.Duration
	Kind EventKind
	Node string
	GPU  int
	Gang gang.ID
	// Notice is the time until a spot node is gone.
	Notice time.Duration
	// Factor is how much longer members take on a slow node.
	Factor float64
	Line   int
}

// ParseScenario reads a scenario. Any fault makes an *UnreadableError, with all
// faults that were found.
func ParseScenario(filename string, src []byte) (*Scenario, error) {
	file, diags := parse(filename, src)
	sources := map[string]*hcl.File{filename: file}
	if diags.HasErrors() {
		return nil, unreadable(diags, sources)
	}
	r := newScenarioReader()
	r.file(file.Body)
	if err := unreadable(append(r.diags, r.refusals...), sources); err != nil {
		return nil, err
	}
	return r.scenario, nil
}

// scenarioReader reads the schema of a scenario.
type scenarioReader struct {
	gangReader
	rulesReader
	scenario *Scenario
	// levelless: the levels could not be read, and no name can be held against
	// them.
	levelless bool
	// templates holds those of the gang blocks, by line. Only parking uses them.
	templates map[int]string
	storage   storageRates
	// checkpointMiB holds the checkpoint sizes of the gang blocks, by line.
	checkpointMiB map[int]int
}

func newScenarioReader() *scenarioReader {
	r := &scenarioReader{scenario: &Scenario{Rules: scheduler.Config{Levels: []string{"leaf"}}}}
	r.rulesReader = newRulesReader(&r.bodyReader, &r.scenario.Rules)
	r.checkRemoved = true
	r.storage = defaultStorageRates
	r.checkpointMiB = make(map[int]int)
	return r
}

func (r *scenarioReader) file(body hcl.Body) {
	clustered := false
	r.read(body, nil, slices.Concat(
		[]nested{{kind: "cluster",
			doc: "Declares the fixed nodes. It is required unless the scenario has a `pool`.",
			read: func(b *hcl.Block) {
				clustered = true
				r.cluster(b)
			}}},
		r.ruleBlocks(),
		r.poolBlocks(),
		[]nested{
			{kind: "start", read: r.start,
				doc: "Makes idle lanes close as they do in an agent. Without this block, lanes stay open in `gangd sim`, and close after 5 " +
					"minutes in `gangd trace`."},
			{kind: "parking", read: r.parking,
				doc: "Lets each lane keep models in host RAM, and switch between the models of its template. An agent has no such block, " +
					"because its lanes report what fits their template's `park_memory`."},
			{kind: "weights", read: r.weights,
				doc: "Simulates the distribution of weights over links and disks. Without this block, every model is on every disk. " +
					"Simulated downloads do not slow running gangs, and versions share no files."},
			{kind: "checkpoints", read: r.checkpoints,
				doc: "Sets the bandwidths for gangs that have a `checkpoint_size`. Each gang gets all of it, however many save at once."},
			{kind: "gang", label: "name", read: r.arrival,
				doc: "Submits a gang, or a series of them. The scheduler sees only its `estimate`, which defaults to `duration`. A gang " +
					"without a `model` starts at once. One with a `checkpoint` block saves when it is asked to stop, but periodically only " +
					"if it sets `every` or `checkpoint_size`. The simulation uses only `every`, `cost`, `restore` and `layout` of that block."},
			{kind: "event", many: true, read: r.event,
				doc: "Changes a node, a GPU or a gang at a given time. Arrivals and events of the same moment happen in the order of their " +
					"lines."},
		})...)
	if !clustered && len(r.scenario.Capacity.Pools) == 0 && !r.diags.HasErrors() {
		r.diags = append(r.diags, fault("cluster", body.MissingItemRange(), "Missing cluster block",
			`A scenario requires a cluster, such as cluster { node "n" { count = 2 } }.`))
	}
	r.checkLater()
	r.applyParking()
	r.applyCheckpointSizes()
}

// claimEach gives a name to each of count things, which are told apart by
// their number. It reports false where one of them cannot be given.
func (r *scenarioReader) claimEach(kind, name string, count int, at hcl.Range) bool {
	for i := range count {
		if !r.claim(kind, numbered(name, i), at) {
			return false
		}
	}
	return true
}

func numbered(name string, i int) string { return fmt.Sprintf("%s-%d", name, i) }

// refer checks, once the whole file is read, that a name is that of a thing.
func (r *scenarioReader) refer(kind, name string, at hcl.Range) {
	r.later = append(r.later, func() {
		if _, known := r.named[kind][name]; known {
			return
		}
		hint := "."
		if _, counted := r.named[kind][numbered(name, 0)]; counted {
			hint = fmt.Sprintf(": with count, names are numbered, such as %q.", numbered(name, 0))
		}
		r.fault(kind, at, "Unknown %s %q%s", kind, name, hint)
	})
}

// checkLevel notes a level that the cluster does not have.
func (r *scenarioReader) checkLevel(field, name string, at hcl.Range) {
	if field == "require" && name == gang.RequireNone {
		return
	}
	if !r.levelless && !slices.Contains(r.scenario.Rules.Levels, name) {
		r.fault(field, at, "Unknown level %q: the cluster has %s, widest first.", name, strings.Join(r.scenario.Rules.Levels, ", "))
	}
}
