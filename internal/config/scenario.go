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

// These constants limit the size of a scenario.
const (
	maxNodes = 20_000
	maxGangs = 200_000
)

// Scenario is the input of a simulation: a cluster, a workload, and timed events that affect them.
type Scenario struct {
	// Rules configures the scheduler's levels, tiers, tenants and models.
	Rules scheduler.Config
	// Nodes are in file order.
	Nodes []cluster.Spec
	// Gangs and Events are in file order. Entries with the same time happen in the order of their lines.
	Gangs  []ScenarioGang
	Events []ScenarioEvent
	// Windows are in file order.
	Windows []ScenarioWindow
	// Sets defines the node sets that gangs name in Within.
	Sets []cluster.SubsetSpec
	// Weights is nil if every node has every model on disk.
	Weights *ScenarioWeights
	// Capacity has no pools if the cluster is fixed.
	Capacity ScenarioCapacity
	// LaneIdle is how long an idle lane stays open. If nil, lanes never time out.
	LaneIdle *time.Duration
	// ParkedModels is how many models a lane keeps in host RAM in addition to its active one. Zero disables parking.
	ParkedModels int
	// OnlyWholeNodesPark is true if lanes with a part of their node's GPUs switch models, but keep no others.
	OnlyWholeNodesPark bool
	// hasParkingBlock distinguishes "models = 0" from the default.
	hasParkingBlock bool
}

// EngineRules returns Rules with an entry for every gang's tenant. Tenants need no block, but the engine limits the
// number of undeclared tenants, and that limit should not apply to tenants that a scenario names.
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

// ScenarioGang is a gang that is submitted during a scenario.
type ScenarioGang struct {
	ID gang.ID
	// Spec is shared by the gangs of one block, unless they have a deadline.
	Spec *gang.Spec
	At   time.Duration
	// Duration is the gang's true run time at its preferred size and at speed 1. The engine sees only the estimate.
	Duration time.Duration
	// Deadline is the time after At by which the gang should have finished, or 0. See SetDeadline.
	Deadline time.Duration
	// Upload is the time to upload or download the gang's checkpoint. It is 0 without a checkpoint_size.
	Upload time.Duration
	// Exit is nil if no member fails.
	Exit *Exit
	Line int
	Recorded
}

// Recorded holds what only the history of a real cluster says about a gang. It is zero for the gangs of a file.
type Recorded struct {
	// Within names the node sets to which the gang is restricted.
	Within []string
	// Done is the part of Duration that the gang has completed when it arrives.
	Done time.Duration
	// Running means that the gang needs no start-up if it starts as it arrives.
	Running bool
	// ColdOverhead is added to a start-up that opens a lane, and may be negative. WarmOverhead is added to any other.
	ColdOverhead, WarmOverhead time.Duration
	// ReportsSteps means that the scheduler learns the gang's true end from its progress.
	ReportsSteps bool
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

// Exit makes a member fail once, when the gang's run time reaches After.
type Exit struct {
	Member    int
	After     time.Duration
	Retryable bool
}

// EventKind is the type of a scenario event.
type EventKind string

// These are the kinds of scenario events.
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

// ScenarioEvent is a timed change to a node, a GPU or a gang.
type ScenarioEvent struct {
	At   time.Duration
	Kind EventKind
	Node string
	GPU  int
	Gang gang.ID
	// Notice is the time until a spot node is gone.
	Notice time.Duration
	// Factor is how many times longer members take on a slow node.
	Factor float64
	Line   int
}

// ParseScenario parses a scenario. Invalid input returns a *ParseError with all errors that were found.
func ParseScenario(filename string, src []byte) (*Scenario, error) {
	file, diags := parse(filename, src)
	sources := map[string]*hcl.File{filename: file}
	if diags.HasErrors() {
		return nil, newParseError(diags, sources)
	}
	r := newScenarioReader()
	r.readTopLevel(file.Body)
	if err := newParseError(append(r.diags, r.refusals...), sources); err != nil {
		return nil, err
	}
	return r.scenario, nil
}

// scenarioReader decodes a scenario.
type scenarioReader struct {
	gangReader
	rulesReader
	scenario *Scenario
	// levelsInvalid is set if the levels could not be decoded, so that level names cannot be validated.
	levelsInvalid bool
	// templates maps the line of each gang block to its template. Only parking uses the templates.
	templates map[int]string
	storage   storageRates
	// checkpointMiB maps the line of each gang block to its checkpoint size.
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

func (r *scenarioReader) readTopLevel(body hcl.Body) {
	hasCluster := false
	r.read(body, nil, slices.Concat(
		[]blockSchema{{kind: "cluster",
			doc: "Declares the fixed nodes. It is required unless the scenario has a `pool`.",
			read: func(b *hcl.Block) {
				hasCluster = true
				r.cluster(b)
			}}},
		r.ruleBlocks(),
		r.poolBlocks(),
		[]blockSchema{
			{kind: "start", read: r.start,
				doc: "Makes idle lanes close as they do in an agent. Without this block, lanes stay open in `gangd sim`, and close after 5 " +
					"minutes in `gangd trace`."},
			{kind: "parking", read: r.parking,
				doc: "Lets each lane keep models in host RAM, and switch between the models of its template. Without this block, `gangd sim` " +
					"parks nothing, and `gangd trace` assumes the diffusers template on nodes with 1 TiB: a lane with a whole node parks five " +
					"models, and a smaller lane none. An agent has no such block, because its lanes report what fits."},
			{kind: "weights", read: r.weights,
				doc: "Simulates the distribution of weights over links and disks. Without this block, every model is on every disk. " +
					"Simulated downloads do not slow running gangs, and versions share no files."},
			{kind: "checkpoints", read: r.checkpoints,
				doc: "Sets the bandwidths for gangs that have a `checkpoint_size`. Each gang gets all of it, however many save at once."},
			{kind: "gang", label: "name", read: r.gangBlock,
				doc: "Submits a gang, or a series of them. The scheduler sees only its `estimate`, which defaults to `duration`. A gang " +
					"without a `model` starts at once. One with a `checkpoint` block saves when it is asked to stop, but periodically only " +
					"if it sets `every` or `checkpoint_size`. The simulation uses only `every`, `cost`, `restore` and `layout` of that block."},
			{kind: "maintenance", label: "name", read: r.window,
				doc: "Plans a [maintenance window](../operate/nodes.md#maintenance), as `gangd maintenance` does."},
			{kind: "event", many: true, read: r.event,
				doc: "Changes a node, a GPU or a gang at a given time. Arrivals and events of the same moment happen in the order of their " +
					"lines."},
		})...)
	if !hasCluster && len(r.scenario.Capacity.Pools) == 0 && !r.diags.HasErrors() {
		r.diags = append(r.diags, newDiagnostic("cluster", body.MissingItemRange(), "Missing cluster block",
			`A scenario requires a cluster, such as cluster { node "n" { count = 2 } }.`))
	}
	r.runDeferredChecks()
	r.applyParking()
	r.applyCheckpointSizes()
}

// declareNumbered registers count numbered names, from NAME-0 on. It returns false if any of them is invalid or a duplicate.
func (r *scenarioReader) declareNumbered(kind, name string, count int, at hcl.Range) bool {
	for i := range count {
		if !r.declareName(kind, numbered(name, i), at) {
			return false
		}
	}
	return true
}

func numbered(name string, i int) string { return fmt.Sprintf("%s-%d", name, i) }

// checkDeclaredLater checks, once the whole file is read, that a name of the given kind was declared.
func (r *scenarioReader) checkDeclaredLater(kind, name string, at hcl.Range) {
	r.deferred = append(r.deferred, func() {
		if _, known := r.declared[kind][name]; known {
			return
		}
		hint := "."
		if _, counted := r.declared[kind][numbered(name, 0)]; counted {
			hint = fmt.Sprintf(": with count, names are numbered, such as %q.", numbered(name, 0))
		}
		r.errorf(kind, at, "Unknown %s %q%s", kind, name, hint)
	})
}

// checkLevel records an error if the cluster has no such level.
func (r *scenarioReader) checkLevel(field, name string, at hcl.Range) {
	if field == "require" && name == gang.RequireNone {
		return
	}
	if !r.levelsInvalid && !slices.Contains(r.scenario.Rules.Levels, name) {
		r.errorf(field, at, "Unknown level %q: the cluster has %s, widest first.", name, strings.Join(r.scenario.Rules.Levels, ", "))
	}
}
