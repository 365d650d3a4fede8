package video

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Model is one version of a model, as declared in the agent's configuration. Several versions can coexist under
// different names.
type Model struct {
	Name        string
	Description string
	// Template is the Nomad job that runs the model. Weights is the digest of the weights that its runner must load.
	// Gangs with the same weights can reuse a lane.
	Template, Weights string
	// Sizes and Seconds list the supported sizes and durations. The first of each is the default.
	Sizes   []Size
	Seconds []int
	// FramesPerSecond and Steps are the defaults. The run times in Measured were taken with them.
	FramesPerSecond, Steps int
	// Measured holds the run times from which gang sizes, expected times and prices are derived.
	Measured RunTimeTable
	// Tiers lists the supported tiers. The first is the default.
	Tiers []Tier
	// Params are passed to the runner unchanged, together with the params derived from the request.
	Params map[string]json.RawMessage
	// GPUsPerNode limits the GPUs of each member, so that videos of different world sizes
	// share lanes. If 0, a member takes as many as a node has.
	GPUsPerNode int
	// GPU, GPUMemoryMiB and Require are copied to the gang's spec.
	GPU          string
	GPUMemoryMiB int
	Require      string
	Checkpoint   *gang.Checkpoint
	Timeouts     gang.HangTimeouts
	// Reuse restricts whose gangs may reuse a lane. If empty, any tenant's may.
	Reuse gang.Reuse
	// MaxPromptBytes limits the length of a prompt.
	MaxPromptBytes int
	// TakesImage is set if a request may supply the first frame.
	TakesImage bool

	// The remaining fields are omitted from JSON if unset, so that a configuration without them has the same digest
	// as in release 0.5.

	// FrameRates lists the supported frame rates, starting with FramesPerSecond. It is nil if the configuration gives
	// fps as a single number instead of a list.
	FrameRates    []int       `json:",omitempty"`
	FrameCounts   FrameCounts `json:",omitzero"`
	RequiresImage bool        `json:",omitempty"`
	// Strict is set if requests with unknown fields are refused.
	Strict bool         `json:",omitempty"`
	Inputs []ModelInput `json:",omitempty"`
}

// Tier holds a model's target run time, price and deadline in one of the scheduler's tiers.
type Tier struct {
	Name string
	// Within is the target run time. The gang gets the fewest GPUs that meet it.
	Within time.Duration
	// Price is the price of one GPU-second.
	Price Money
	// Deadline is how long after acceptance an unfinished video expires. If 0, it does not expire.
	Deadline time.Duration
}

// Catalog lists the models that clients can request.
type Catalog struct {
	Models []Model
	// Aliases maps alternative names to models. An operator can point an alias at another model later.
	Aliases map[string]string
	// Default is the model or alias used if a request names none.
	Default string
}

// Find returns the model with the given name or alias. An empty name selects the default. The name may be followed by
// a version of the model's weights, as in NAME@VERSION.
func (c *Catalog) Find(name string) (*Model, error) {
	if NamesVersion(name) {
		return c.findVersioned(name)
	}
	name = cmp.Or(name, c.Default)
	wanted := name
	if model, ok := c.Aliases[name]; ok {
		wanted = model
	}
	for i := range c.Models {
		if c.Models[i].Name == wanted {
			return &c.Models[i], nil
		}
	}
	var names []string
	for alias := range c.Aliases {
		names = append(names, alias)
	}
	for _, m := range c.Models {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return nil, &gang.RefusedError{Field: "model", Reason: fmt.Sprintf("unknown model %.140q; available: %s", name, strings.Join(names, ", "))}
}

// Check validates the catalog, and returns all of its errors.
func (c *Catalog) Check() error {
	var errs []error
	seen := make(map[string]bool)
	for i := range c.Models {
		m := &c.Models[i]
		if seen[m.Name] {
			errs = append(errs, fmt.Errorf("duplicate model %q: give each version a unique name", m.Name))
		}
		seen[m.Name] = true
		if err := m.check(); err != nil {
			errs = append(errs, err)
		} else {
			errs = append(errs, m.checkPlans())
		}
	}
	for alias, model := range c.Aliases {
		switch {
		case seen[alias]:
			errs = append(errs, fmt.Errorf("alias %q conflicts with a model name", alias))
		case !seen[model]:
			errs = append(errs, fmt.Errorf("alias %q: unknown model %q", alias, model))
		}
	}
	if _, ok := c.Aliases[c.Default]; !ok && !seen[c.Default] && len(c.Models) > 0 {
		errs = append(errs, fmt.Errorf("the default %q is not a model or an alias", c.Default))
	}
	return errors.Join(errs...)
}

func (m *Model) check() error {
	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("model %q: "+format, append([]any{m.Name}, args...)...))
	}
	if !gang.IsLabel(m.Name) || m.Template == "" {
		addError("a template and a name of letters, digits and \". _ - /\" are required")
	}
	if len(m.Sizes) == 0 || len(m.Seconds) == 0 || len(m.Tiers) == 0 {
		addError("at least one size, duration and tier are required")
	}
	if m.FramesPerSecond < 1 || m.Steps < 1 || m.MaxPromptBytes < 1 || m.MaxPromptBytes > MaxPromptBytes {
		addError("frame rate, steps and prompt size limit must be at least 1, and the prompt size limit at most %d bytes", MaxPromptBytes)
	}
	if err := m.Measured.Check(); err != nil {
		addError("%w", err)
	}
	for _, measured := range m.Measured {
		for _, gpus := range slices.Sorted(maps.Keys(measured.Took)) {
			if m.GPUsPerNode > 0 && gpus > m.GPUsPerNode && gpus%m.GPUsPerNode != 0 {
				addError("measured %s: %d GPUs is not a multiple of gpus_per_node = %d", measured.Size, gpus, m.GPUsPerNode)
			}
		}
	}
	for i, t := range m.Tiers {
		if slices.ContainsFunc(m.Tiers[:i], func(o Tier) bool { return o.Name == t.Name }) {
			addError("duplicate tier %q", t.Name)
		}
		if t.Price < 0 || t.Price > MaxMoney || t.Within < 0 || t.Deadline < 0 {
			addError("tier %q: prices and durations must not be negative, and a GPU-second can cost at most %s", t.Name, MaxMoney)
		}
	}
	return errors.Join(errs...)
}

// checkPlans verifies that every combination of size, duration and tier yields a valid gang spec.
func (m *Model) checkPlans() error {
	catalog := Catalog{Models: []Model{*m}}
	r, err := m.ExampleRequest()
	if err != nil {
		return fmt.Errorf("model %q: %w", m.Name, err)
	}
	for _, size := range m.Sizes {
		for _, seconds := range m.Seconds {
			for _, tier := range m.Tiers {
				r.Size = size.String()
				r.Seconds = seconds
				r.Tier = tier.Name
				p, err := catalog.Plan(&r)
				if err == nil {
					spec := p.Gang
					spec.Name = "video"
					err = spec.Validate()
				}
				if err != nil {
					return fmt.Errorf("model %q: a video of %s with %d s in tier %q: %w", m.Name, size, seconds, tier.Name, err)
				}
			}
		}
	}
	return nil
}

func (m *Model) tier(name string) (Tier, error) {
	if name == "" && len(m.Tiers) > 0 {
		return m.Tiers[0], nil
	}
	var names []string
	for _, t := range m.Tiers {
		if t.Name == name {
			return t, nil
		}
		names = append(names, t.Name)
	}
	return Tier{}, &gang.RefusedError{Field: "tier", Reason: fmt.Sprintf("%s has no tier %q; available: %s", m.Name, name, strings.Join(names, ", "))}
}
