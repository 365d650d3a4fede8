package handle

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// maxSubstitutedBytes limits the total size of the values that are substituted in one config.
const maxSubstitutedBytes = 1 << 20

// variables returns the variables of Nomad's runtime environment that are the same for every allocation of the job.
func (j Job) variables(t Task) map[string]string {
	values := map[string]string{
		"NOMAD_JOB_ID": j.ID, "NOMAD_JOB_NAME": j.Name, "NOMAD_JOB_PARENT_ID": j.ParentID, "NOMAD_NAMESPACE": j.Namespace,
		"NOMAD_REGION": j.Region, "NOMAD_GROUP_NAME": t.Group, "NOMAD_TASK_NAME": t.Name,
	}
	for _, key := range slices.Sorted(maps.Keys(t.Meta)) {
		values["NOMAD_META_"+notInVariable.ReplaceAllString(strings.ToUpper(key), "_")] = t.Meta[key]
	}
	for _, key := range slices.Sorted(maps.Keys(t.Meta)) {
		values["NOMAD_META_"+notInVariable.ReplaceAllString(key, "_")] = t.Meta[key]
	}
	return values
}

var (
	notInVariable = regexp.MustCompile(`[^A-Za-z0-9_]`)
	// templateSequence matches the escapes, interpolations and directives of an HCL template.
	templateSequence = regexp.MustCompile(`\$\$\{|%%\{|[$%]\{[^}]*\}?`)
)

// interpolator substitutes variables as a Nomad client does in a task's config. It evaluates no
// other expression, and never expands a substituted value.
type interpolator struct {
	values           map[string]string
	substitutedBytes int
}

// expand returns a copy of a JSON value, with its strings interpolated.
func (in *interpolator) expand(value any) (_ any, err error) {
	switch value := value.(type) {
	case string:
		return in.expandString(value)
	case []any:
		list := make([]any, len(value))
		for i := 0; i < len(value) && err == nil; i++ {
			list[i], err = in.expand(value[i])
		}
		return list, err
	case map[string]any:
		object := make(map[string]any, len(value))
		for _, key := range slices.Sorted(maps.Keys(value)) {
			object[key], err = in.expand(value[key])
			if err != nil {
				return nil, err
			}
		}
		return object, nil
	}
	return value, nil
}

func (in *interpolator) expandString(text string) (_ string, err error) {
	text = templateSequence.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$${" || match == "%%{" {
			return match[1:]
		}
		value, known := in.values[strings.TrimSpace(strings.TrimSuffix(match[2:], "}"))]
		in.substitutedBytes += len(value)
		switch {
		case err != nil:
		case !known || match[0] != '$' || !strings.HasSuffix(match, "}"):
			err = fmt.Errorf("%.80s is not available: use NOMAD_META_* or a variable of the job, or write $$${NAME} for a variable of the gang's run", match)
		case in.substitutedBytes > maxSubstitutedBytes:
			err = fmt.Errorf("interpolated values exceed %d bytes", maxSubstitutedBytes)
		default:
			return value
		}
		return ""
	})
	return text, err
}
