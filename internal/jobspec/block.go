package jobspec

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Finding concerns one block or attribute of a job.
type Finding struct {
	// Path locates the block or attribute, such as `group "train" > task "main" > artifact`.
	Path    string
	Message string
}

func (f Finding) String() string { return f.Path + ": " + f.Message }

// findings collects what a translation refuses, and what it handles differently from Nomad.
type findings struct {
	refusals, notes, caveats []Finding
	// source is the job's JSON.
	source string
}

// mentions reports whether any value in the job, such as a script, contains the text.
func (f *findings) mentions(text string) bool { return strings.Contains(f.source, text) }

// block holds the fields of a job's block that have not been translated yet.
type block struct {
	*findings
	// path is empty for the job.
	path   string
	fields map[string]any
}

// pathOf returns the path of a field for use in a Finding. If field is empty, it returns the path of the block itself.
func (b block) pathOf(field string) string {
	path := strings.Join(slices.DeleteFunc([]string{b.path, hclName(field)}, func(s string) bool { return s == "" }), " > ")
	return cmp.Or(path, "job")
}

// refuse records that a gang cannot support a field, which makes the translation fail.
func (b block) refuse(field, format string, args ...any) {
	b.refusals = append(b.refusals, Finding{b.pathOf(field), fmt.Sprintf(format, args...)})
}

// note records a difference from Nomad in something that the job uses.
func (b block) note(field, format string, args ...any) {
	if f := (Finding{b.pathOf(field), fmt.Sprintf(format, args...)}); !slices.Contains(b.notes, f) {
		b.notes = append(b.notes, f)
	}
}

// caveat records a difference from Nomad that matters only if the program relies on it, which the job does not show.
func (b block) caveat(field, format string, args ...any) {
	b.caveats = append(b.caveats, Finding{b.pathOf(field), fmt.Sprintf(format, args...)})
}

// noteIf records a note if the job uses the feature, and otherwise a caveat.
func (b block) noteIf(used bool, field, format string, args ...any) {
	if used {
		b.note(field, format, args...)
	} else {
		b.caveat(field, format, args...)
	}
}

// take removes a field and returns its value, which is zero if it is absent or of another type.
func take[T any](b block, field string) (value T) {
	raw := b.fields[field]
	delete(b.fields, field)
	encoded, err := json.Marshal(raw)
	if err == nil {
		err = json.Unmarshal(encoded, &value)
	}
	if err != nil {
		b.refuse(field, "has the wrong type")
		var zero T
		return zero
	}
	return value
}

// scalar is a string, which HCL may write as a number or boolean.
type scalar string

func (s *scalar) UnmarshalJSON(data []byte) error {
	if data[0] == '"' || data[0] == '[' || data[0] == '{' || data[0] == 'n' {
		return json.Unmarshal(data, (*string)(s))
	}
	*s = scalar(data)
	return nil
}

// takeString removes a field and returns its value as a string.
func (b block) takeString(field string) string { return string(take[scalar](b, field)) }

// takeStrings removes a field and returns its value as a list of strings. It returns nil if the field is absent.
func (b block) takeStrings(field string) []string {
	values := take[[]scalar](b, field)
	if values == nil {
		return nil
	}
	texts := make([]string, len(values))
	for i, value := range values {
		texts[i] = string(value)
	}
	return texts
}

// takeBlocks removes a field that holds one block or a list of them, and returns the blocks. label is the field that
// holds each block's name, or "" if the blocks have no names.
func (b block) takeBlocks(field, label string) []block {
	raw := b.fields[field]
	delete(b.fields, field)
	list, isList := raw.([]any)
	if !isList && raw != nil {
		list = []any{raw}
	}
	var blocks []block
	for _, element := range list {
		fields, ok := element.(map[string]any)
		if !ok {
			b.refuse(field, "must be a block")
			continue
		}
		child := block{b.findings, b.pathOf(field), fields}
		if name, ok := fields[label].(string); ok {
			child.path += fmt.Sprintf(" %q", name)
		}
		blocks = append(blocks, child)
	}
	return blocks
}

// drop removes fields that make no difference to a gang.
func (b block) drop(fields ...string) {
	for _, field := range fields {
		delete(b.fields, field)
	}
}

// finish handles the fields that were not translated. It records a note for a field that gangd replaces with its own
// mechanism (see Substitutes), and refuses every other field that is set.
func (b block) finish() {
	for _, field := range slices.Sorted(maps.Keys(b.fields)) {
		name := hclName(field)
		switch {
		case isUnset(b.fields[field]):
		case Substitutes[name] != "":
			b.note(field, "not used: %s", Substitutes[name])
		case Alternatives[name] != "":
			b.refuse(field, "not supported: %s", Alternatives[name])
		default:
			b.refuse(field, "misspelled, or not supported in a gang: remove it, or ask an operator for a template that has it")
		}
	}
}

func isUnset(value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return value == nil || value == "" || value == false || value == json.Number("0")
}

// hclNames maps the field names in Nomad's JSON to the names in a job file, where converting to snake case is not enough.
var hclNames = map[string]string{
	"Actions": "action", "Affinities": "affinity", "Artifacts": "artifact", "Constraints": "constraint", "DestPath": "destination",
	"Devices": "device", "DiskMB": "disk", "DynamicPorts": "port", "EmbeddedTmpl": "data", "Identities": "identity", "LogConfig": "logs",
	"MBits": "mbits", "MemoryMB": "memory", "MemoryMaxMB": "memory_max", "Networks": "network", "ParameterizedJob": "parameterized",
	"ReschedulePolicy": "reschedule", "ReservedPorts": "port", "RestartPolicy": "restart", "ScalingPolicies": "scaling", "Secrets": "secret",
	"Services": "service", "SizeMB": "size", "SourcePath": "source", "Spreads": "spread", "TaskGroups": "group", "Tasks": "task",
	"Templates": "template", "VolumeMounts": "volume_mount", "Volumes": "volume", "SELinuxLabel": "selinux_label",
}

var wordStart = regexp.MustCompile(`([a-z])([A-Z])`)

func hclName(field string) string {
	if name, irregular := hclNames[field]; irregular {
		return name
	}
	return strings.ToLower(wordStart.ReplaceAllString(field, "${1}_${2}"))
}
