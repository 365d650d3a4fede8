package handle

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// A handle may reserve no more than this, because its reservation is lost to gangs. Nomad's defaults fit.
const (
	MaxCPUMHz    = 500
	MaxMemoryMiB = 512
)

// refusedAttributes are those of a gang file that a job cannot set, with the alternative.
var refusedAttributes = map[string]string{
	"array":  "dispatch a parameterized job once for each index",
	"files":  "Nomad uploads no files; use an image, a volume or `gangd submit`",
	"name":   "the gang is named after the job",
	"nodes":  "only an operator can restrict a gang to named nodes",
	"tenant": "the job's namespace determines the tenant",
}

// refusedBlocks would act on the handle, and not on the ranks.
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

// Attributes by their type, where Nomad's form differs from a gang file's.
var (
	// objects may be written as blocks, which Nomad stores as lists.
	objects = []string{"checkpoint", "elastic", "env", "image_auth", "inputs", "labels", "params", "ports", "secret_env", "topology"}
	// scalars are numbers and booleans, which interpolation turns into strings.
	scalars = []string{"cores", "cpu", "gpus", "gpus_per_node", "infra_retries", "preemptible"}
)

// Request returns the job's gang as a JSON gang file. The gang file's reader validates its attributes.
func (j Job) Request() ([]byte, error) {
	if err := j.Check(); err != nil {
		return nil, err
	}
	task := j.Tasks[0]
	variables := interpolator{values: j.variables(task)}
	request := make(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(task.Config)) {
		if instead, refused := refusedAttributes[name]; refused {
			return nil, fmt.Errorf("config.%s is not supported: %s", name, instead)
		}
		value, err := variables.expand(task.Config[name])
		if err != nil {
			return nil, fmt.Errorf("config.%s: %w", name, err)
		}
		request[name] = retype(name, value)
	}
	params, err := j.payloadParams()
	if err != nil {
		return nil, err
	}
	request["name"] = j.GangName()
	labels := map[string]any{LabelJob: j.ID, LabelIndex: strconv.FormatUint(j.Index, 10)}
	if err := errors.Join(merge(request, "params", params), merge(request, "labels", labels)); err != nil {
		return nil, err
	}
	return json.MarshalIndent(request, "", " ")
}

// Key is the idempotency key of the job's submission.
func (j Job) Key() string {
	return fmt.Sprintf("nomad-job/%s/%d/%d", j.Namespace, j.CreateIndex, j.Index)
}

// Addressable reports whether the job's ID fits in a gang's label.
func (j Job) Addressable() error {
	if gang.CheckLabels(map[string]string{LabelJob: j.ID}) != nil {
		return fmt.Errorf("the job's ID must be printable, and have at most %d bytes with the suffix of a dispatch or period", gang.MaxLabelValueBytes)
	}
	return nil
}

// Check refuses a job that is more than a handle.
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

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// GangName derives a gang's name from the job's ID or, if it was dispatched or launched, its parent's.
func (j Job) GangName() string {
	name := strings.Trim(notInName.ReplaceAllString(strings.ToLower(cmp.Or(j.ParentID, j.ID)), "-"), "-")
	return cmp.Or(strings.TrimRight(name[:min(len(name), gang.MaxNameLen)], "-"), "job")
}

func retype(name string, value any) any {
	if list, ok := value.([]any); ok && len(list) == 1 && slices.Contains(objects, name) {
		return list[0]
	}
	text, ok := value.(string)
	if !ok || !slices.Contains(scalars, name) {
		return value
	}
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	if text == "true" || text == "false" {
		return text == "true"
	}
	return value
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

// merge sets entries in an object of the request.
func merge(request map[string]any, name string, entries map[string]any) error {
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
