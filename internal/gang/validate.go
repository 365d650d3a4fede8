package gang

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"
)

// FieldError is a validation error in one field of a specification.
type FieldError struct {
	Field, Problem string
	// Refusal is set if the value is well-formed, but can never be satisfied.
	Refusal bool
}

func (e *FieldError) Error() string { return e.Field + ": " + e.Problem }

// fieldErrors collects the validation errors of a specification.
type fieldErrors []error

// addInvalid records a malformed value.
func (f *fieldErrors) addInvalid(field, format string, args ...any) {
	*f = append(*f, &FieldError{Field: field, Problem: fmt.Sprintf(format, args...)})
}

// addRefusal records a value that is well-formed, but can never be satisfied.
func (f *fieldErrors) addRefusal(field, format string, args ...any) {
	*f = append(*f, &FieldError{Field: field, Problem: fmt.Sprintf(format, args...), Refusal: true})
}

// Validate checks everything that can be checked without a cluster. It returns all errors, joined.
func (s *Spec) Validate() error {
	var f fieldErrors
	if !validName(s.Name) {
		f.addInvalid("name", "%q is not a valid name: use up to %d of a-z, 0-9 and '-', with no leading or trailing '-'", s.Name, MaxNameLen)
	}
	if s.Template == "" {
		f.addInvalid("template", "is required: set it to the parameterized Nomad job that runs each member")
	}
	f.checkLabel("template", s.Template)
	switch {
	case s.GPUs < 1:
		f.addInvalid("gpus", "%d is not between 1 and %d", s.GPUs, MaxGPUs)
	case s.GPUs > MaxGPUs:
		f.addRefusal("gpus", "%d is not between 1 and %d", s.GPUs, MaxGPUs)
	}
	if s.InfraRetries < 0 || s.InfraRetries > MaxRetries {
		f.addInvalid("infra_retries", "%d is not between 0 and %d", s.InfraRetries, MaxRetries)
	}
	s.validateDemand(&f)
	switch s.Reuse {
	case "", ReuseAny, ReuseTenant, ReuseNever:
	default:
		f.addInvalid("reuse", "%q must be one of \"any\", \"tenant\", \"never\"", s.Reuse)
	}
	if len(s.Params) > MaxParamsSize {
		f.addInvalid("params", "%d bytes of JSON exceed the limit of %d: upload large input with files", len(s.Params), MaxParamsSize)
	} else if len(s.Params) > 0 && !isObject(s.Params) {
		f.addInvalid("params", "must be a JSON object")
	}
	s.validateArray(&f)
	s.validateNodes(&f)
	s.validateDependencies(&f)
	s.Source.validate(&f)
	f = append(f, s.Overrides.Validate(), CheckLabels(s.Labels))
	if err := CheckInputs(s.Inputs); err != nil {
		f = append(f, err)
	}
	return errors.Join(f...)
}

// ValidateDemand checks only the gang's scheduling requirements. It is for the simulator's scenarios, whose gangs
// need no template, and can have any name and any number of GPUs.
func (s *Spec) ValidateDemand() error {
	var f fieldErrors
	if s.GPUs < 1 {
		f.addInvalid("gpus", "%d is less than 1", s.GPUs)
	}
	if s.InfraRetries < 0 {
		f.addInvalid("infra_retries", "%d is negative", s.InfraRetries)
	}
	s.validateDemand(&f)
	return errors.Join(f...)
}

func (s *Spec) validateDemand(f *fieldErrors) {
	f.checkLabel("tenant", s.Tenant)
	f.checkLabel("tier", s.Tier)
	f.checkLabel("model", ModelName(s.Model))
	if s.GPUsPerNode > 0 && s.Topology.Segment > 0 && s.dividesIntoMembers(s.GPUs) && s.Members()%s.Topology.Segment != 0 {
		f.addRefusal("segment", "%d nodes do not divide the %d members", s.Topology.Segment, s.Members())
	}
	s.validateNumbers(f)
	for _, d := range s.durations() {
		if d.value > MaxDuration {
			f.addRefusal(d.field, "%s exceeds %d days", d.value, MaxDuration/(24*time.Hour))
		}
	}
	for _, size := range s.Elastic {
		if size.Run > MaxDuration {
			f.addRefusal("elastic", "the run time on %d GPUs is %s, which exceeds %d days", size.GPUs, size.Run, MaxDuration/(24*time.Hour))
		}
	}
}

func (s *Spec) checkIntegrity(string) error {
	if s.GPUs < 1 || s.GPUs > MaxGPUs || s.Template == "" {
		return fmt.Errorf("invalid lane: %d GPUs, template %q", s.GPUs, s.Template)
	}
	return s.ValidateStored()
}

func (s *Spec) validateNumbers(f *fieldErrors) {
	s.validateShape(f)
	s.validateSharing(f)
	for _, number := range []struct {
		field string
		value int
	}{{"gpu_memory", s.GPUMemoryMiB}, {"segment", s.Topology.Segment}, {"cpu", s.MemberNeed.CPUMHz}, {"cores", s.MemberNeed.Cores}, {"memory", s.MemberNeed.MemoryMiB}} {
		if number.value < 0 {
			f.addInvalid(number.field, "is negative")
		}
	}
	for _, d := range s.durations() {
		if d.value < 0 {
			f.addInvalid(d.field, "%s is negative", d.value)
		}
	}
}

// validateShape checks that the GPUs divide into members, at every size.
func (s *Spec) validateShape(f *fieldErrors) {
	switch {
	case s.GPUsPerNode < 0:
		f.addInvalid("gpus_per_node", "%d is negative", s.GPUsPerNode)
		return
	case !s.dividesIntoMembers(s.GPUs):
		f.addRefusal("gpus", "%d is not a multiple of gpus_per_node = %d", s.GPUs, s.GPUsPerNode)
	}
	if len(s.Elastic) > MaxSizes {
		f.addInvalid("elastic", "has %d sizes; the limit is %d", len(s.Elastic), MaxSizes)
		return
	}
	hasPreferred := len(s.Elastic) == 0
	for i, size := range s.Elastic {
		hasPreferred = hasPreferred || size.GPUs == s.GPUs
		switch {
		case size.GPUs < 1 || i > 0 && size.GPUs <= s.Elastic[i-1].GPUs:
			f.addInvalid("elastic", "sizes must be positive and in ascending order")
		case size.Run <= 0:
			f.addInvalid("elastic", "the run time on %d GPUs is %s, but must be more than 0s", size.GPUs, size.Run)
		case size.GPUs > s.GPUsPerNode && !s.dividesIntoMembers(size.GPUs):
			f.addRefusal("elastic", "%d is not a multiple of gpus_per_node = %d", size.GPUs, s.GPUsPerNode)
		}
	}
	if !hasPreferred {
		f.addInvalid("elastic", "must include the preferred size, gpus = %d", s.GPUs)
	}
}

func (s *Spec) dividesIntoMembers(gpus int) bool {
	return s.GPUsPerNode == 0 || gpus%s.GPUsPerNode == 0
}

type namedDuration struct {
	field string
	value time.Duration
}

func (s *Spec) durations() []namedDuration {
	all := []namedDuration{{"estimate", s.Estimate}, {"max_run", s.MaxRun}, {"lost_after", s.LostAfter}, {"idle_timeout", s.IdleTimeout}}
	if c := s.Checkpoint; c != nil {
		all = append(all, namedDuration{"every", c.Every}, namedDuration{"cost", c.Cost}, namedDuration{"restore", c.Restore})
	}
	return all
}

var (
	inputRule = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)
	// inputKeyRule matches the key of an object that is named after its SHA-256.
	inputKeyRule = regexp.MustCompile(`^([A-Za-z0-9_-]+/)+([0-9a-f]{64})(\.[a-z0-9]{1,10})?$`)
)

// CheckInputs returns a FieldError for the first input that cannot be passed to a runner as a file.
func CheckInputs(inputs map[string]Artifact) error {
	inputError := func(format string, args ...any) error {
		return &FieldError{Field: "inputs", Problem: fmt.Sprintf(format, args...)}
	}
	if len(inputs) > MaxInputs {
		return inputError("%d entries exceed the limit of %d", len(inputs), MaxInputs)
	}
	for _, name := range slices.Sorted(maps.Keys(inputs)) {
		a := inputs[name]
		key := inputKeyRule.FindStringSubmatch(a.Key)
		switch {
		case !inputRule.MatchString(name):
			return inputError("%q is not a valid name: use up to 63 of a-z, 0-9 and '_'", name)
		case key == nil || key[2] != a.SHA256:
			return inputError("%s: %q is not a valid key for an object with SHA-256 %q", name, a.Key, a.SHA256)
		case a.Bytes < 0 || a.Bytes > MaxInputBytes:
			return inputError("%s: has %d bytes; the limit is %d", name, a.Bytes, MaxInputBytes)
		}
	}
	return nil
}

var nameRule = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]*[a-z0-9])?$`)

func validName(name string) bool { return len(name) <= MaxNameLen && nameRule.MatchString(name) }

// labelRule matches the characters of a label, and IsLabel checks the length. A length limit in the pattern would
// cost a kilobyte of memory per character, at the start of every command and keeper.
var labelRule = regexp.MustCompile(`^[A-Za-z0-9._/-]+$`)

func (f *fieldErrors) checkLabel(field, value string) {
	if value != "" && !IsLabel(value) {
		f.addInvalid(field, "%q is not a valid name: use up to %d letters, digits, '.', '_', '-' and '/'", value, MaxLabelLen)
	}
}

// IsLabel reports whether the text can name a tenant, a tier, a model, a
// template, or a gang or node of a scenario.
func IsLabel(text string) bool { return len(text) <= MaxLabelLen && labelRule.MatchString(text) }

func isObject(raw json.RawMessage) bool {
	var o map[string]json.RawMessage
	return json.Unmarshal(raw, &o) == nil && o != nil
}

// ValidateStored checks a specification that was read from storage. It was valid when it was written, but the rules
// may have changed since. So this checks only the numbers and sizes that would break computations.
func (s *Spec) ValidateStored() error {
	var f fieldErrors
	if s.GPUs < 1 {
		f.addInvalid("gpus", "%d is less than 1", s.GPUs)
	}
	s.validateNumbers(&f)
	return errors.Join(f...)
}
