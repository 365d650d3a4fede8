package handle

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
)

// The most CPU and memory that a handle may reserve. The limits exist because a handle's reservation is unavailable
// to gangs. Nomad's default resources are within them.
const (
	MaxCPUMHz    = 500
	MaxMemoryMiB = 512
)

// refusedBlocks maps each setting that would act on the handle instead of the ranks to the advice that its refusal gives.
var refusedBlocks = map[string]string{
	"artifact": "use an image or a volume",
	"cores":    "set cores in config",
	"device":   "set gpus and gpu in config",
	"env":      "set env in config",
	"network":  "set ports in config",
	"service":  "set ports in config",
	"template": "set env or params in config",
	"user":     "the gang's template determines the user",
	"vault":    "set secret_env in config",
	"volume":   "set volumes in config",
}

// Request returns the job's gang as a JSON gang file. The gang file's reader validates its attributes.
func (j Job) Request() ([]byte, error) {
	if err := j.Check(); err != nil {
		return nil, err
	}
	task := j.Tasks[0]
	variables := interpolator{values: j.variables(task)}
	table := attrs.ByName()
	request := make(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(task.Config)) {
		if instead := table[name].NoHandle; instead != "" {
			return nil, fmt.Errorf("config.%s is not supported: %s", name, instead)
		}
		value, err := variables.expand(task.Config[name])
		if err == nil {
			value, err = restoreType(table[name].Form, value)
		}
		if err != nil {
			return nil, fmt.Errorf("config.%s: %w", name, err)
		}
		if _, wasText := task.Config[name].(string); value != nil || !wasText { // an empty string of pairs leaves the attribute unset
			request[name] = value
		}
	}
	params, err := j.payloadParams()
	if err != nil {
		return nil, err
	}
	request["name"] = j.GangName()
	labels := map[string]any{LabelJob: j.ID, LabelIndex: strconv.FormatUint(j.Index, 10)}
	if err := errors.Join(mergeInto(request, "params", params), mergeInto(request, "labels", labels)); err != nil {
		return nil, err
	}
	return json.MarshalIndent(request, "", " ")
}

// Key returns the idempotency key of the job's submission.
func (j Job) Key() string {
	return fmt.Sprintf("nomad-job/%s/%d/%d", j.Namespace, j.CreateIndex, j.Index)
}

// Addressable returns an error unless the job's ID fits in a gang's label.
func (j Job) Addressable() error {
	if gang.CheckLabels(map[string]string{LabelJob: j.ID}) != nil {
		return fmt.Errorf("the job's ID must be printable, and have at most %d bytes with the suffix of a dispatch or period", gang.MaxLabelValueBytes)
	}
	return nil
}

// Check returns an error unless the job consists of only a handle.
func (j Job) Check() error {
	switch {
	case j.Type != "batch":
		return fmt.Errorf(`the job's type is %q: set type = "batch"`, j.Type)
	case len(j.Tasks) != 1:
		return fmt.Errorf("the job has %d tasks: a gang's job must have one group with one task", len(j.Tasks))
	}
	switch t := j.Tasks[0]; {
	case t.Driver != "gang" || t.Config["gpus"] == nil:
		return errors.New(`the task must have driver = "gang", and gpus in its config`)
	case t.Count != 1:
		return fmt.Errorf("the group's count is %d: remove it, and set the gang's size with gpus and gpus_per_node in config", t.Count)
	case len(t.Blocks) > 0:
		return fmt.Errorf("%s would not reach the gang's ranks: remove it; %s", t.Blocks[0], refusedBlocks[t.Blocks[0]])
	case t.CPUMHz > MaxCPUMHz || t.MemoryMiB > MaxMemoryMiB:
		return fmt.Errorf("resources would not reach the gang's ranks, and are limited to %d MHz and %d MiB: set cpu and memory in config", MaxCPUMHz, MaxMemoryMiB)
	}
	return nil
}

// GangName derives a gang's name from the job's ID, or from its parent's ID for a dispatched or periodic job.
func (j Job) GangName() string { return gang.NameFromJob(cmp.Or(j.ParentID, j.ID)) }

// restoreType converts a config value back to the type of its attribute. That is needed because Nomad stores a block
// as a list, and interpolation yields only strings. It returns a value of the wrong type unchanged, so that the gang
// file's reader reports it.
func restoreType(form attrs.Form, value any) (any, error) {
	if list, _ := value.([]any); len(list) == 1 && (form == attrs.Object || form == attrs.Pairs) {
		return list[0], nil
	}
	switch text, isText := value.(string); {
	case isText && form == attrs.Pairs, form == attrs.Bool && (text == "true" || text == "false"):
		return form.Parse(text)
	case form == attrs.Integer:
		if n, err := form.Parse(text); err == nil {
			return n, nil
		}
	}
	return value, nil
}

func (j Job) payloadParams() (params map[string]any, err error) {
	payload := bytes.TrimPrefix(j.Payload, []byte("\ufeff"))
	if len(bytes.TrimSpace(payload)) == 0 {
		return nil, nil
	}
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	if !json.Valid(payload) || decoder.Decode(&params) != nil {
		return nil, errors.New(`the dispatch payload must be a JSON object of params, such as {"steps": 40}`)
	}
	return params, nil
}

// mergeInto adds entries to the request's object with the given name, and creates the object if necessary.
func mergeInto(request map[string]any, name string, entries map[string]any) error {
	if len(entries) == 0 {
		return nil
	}
	if request[name] == nil {
		request[name] = make(map[string]any)
	}
	object, ok := request[name].(map[string]any)
	if !ok {
		return fmt.Errorf("config.%s must be one object", name)
	}
	maps.Copy(object, entries)
	return nil
}
