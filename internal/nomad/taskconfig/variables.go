package taskconfig

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// Run variables such as ${MASTER_PORT} have no value until a gang starts, long after Nomad has interpolated the
// config block. The agent therefore rewrites them to ${gangd.MASTER_PORT}, which the keeper expands. Because that
// form is distinct, the keeper does not touch variables that a template has escaped for a shell.

// ParamPrefix starts the name of the variable that holds one of a gang's params.
const ParamPrefix = "GANGD_PARAM_"

// maxExpansion is Linux's limit for one argument or variable.
const maxExpansion = 128 << 10

// RunVariables are the names, other than those of params and ports, that args and env may refer to.
var RunVariables = []string{
	"RANK", "WORLD_SIZE", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "GROUP_RANK", "GROUP_WORLD_SIZE", "NODE_RANK",
	"ROLE_NAME", "ROLE_RANK", "ROLE_WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT", "TORCHELASTIC_RUN_ID",
	"GANGD_GANG_ID", "GANGD_ATTEMPT", "GANGD_GPUS", "GANGD_GPUS_PER_NODE", "GANGD_HOSTFILE",
	"GANGD_ARRAY_ID", "GANGD_ARRAY_INDEX", "GANGD_ARRAY_SIZE", "GANGD_INPUT_DIR",
	"GANGD_CHECKPOINT_DIR", "GANGD_OUTPUT_DIR", "GANGD_FILES_DIR", "GANGD_MODEL_DIR", "GANGD_PARAMS",
}

var (
	referencePattern = regexp.MustCompile(`\$+\{\w+\}`)
	deferredPattern  = regexp.MustCompile(`\$\{gangd\.\w+\}`)
)

// DeferRunVariables rewrites the run variables in text to the form that ExpandRunVariables replaces. It skips the
// variables that are keys of defined.
func DeferRunVariables(text string, defined map[string]string) string {
	return markRunVariables(text, "${gangd.", defined)
}

// HasRunVariable reports whether a keeper would replace any part of text.
func HasRunVariable(text string) bool {
	return deferredPattern.MatchString(DeferRunVariables(text, nil))
}

// quotedDollar expands to "$".
const quotedDollar = "${gangd.dollar}"

// QuoteRunVariables escapes text, so that ExpandRunVariables returns it unchanged even if it contains ${gangd.NAME}.
func QuoteRunVariables(text string) string {
	return deferredPattern.ReplaceAllStringFunc(text, func(match string) string {
		return quotedDollar + strings.TrimPrefix(match, "$")
	})
}

func isRunVariable(name string) bool {
	return slices.Contains(RunVariables, name) || strings.HasPrefix(name, ParamPrefix) || strings.HasPrefix(name, gang.PortPrefix)
}

// markRunVariables replaces the "${" of each run variable in text with opening. It skips escaped variables and the
// keys of defined.
func markRunVariables(text, opening string, defined map[string]string) string {
	return referencePattern.ReplaceAllStringFunc(text, func(match string) string {
		name := strings.Trim(match, "${}")
		_, isDefined := defined[name]
		if isDefined || !isRunVariable(name) || strings.HasPrefix(match, "$$") {
			return match
		}
		return opening + name + "}"
	})
}

// DeferInBlock marks the run variables in the config block of a job with protocol
// "none", in place, and escapes them from Nomad. taskEnv is the task's env block.
func DeferInBlock(block map[string]any, taskEnv map[string]string) {
	if block["protocol"] != ProtocolNone {
		return
	}
	for _, name := range []string{"args", "env", "launcher"} {
		if value, present := block[name]; present {
			block[name] = deferIn(value, taskEnv)
		}
	}
}

func deferIn(value any, taskEnv map[string]string) any {
	switch v := value.(type) {
	case string:
		return markRunVariables(v, "$${gangd.", taskEnv)
	case []any:
		for i := range v {
			v[i] = deferIn(v[i], taskEnv)
		}
	case map[string]any:
		for key := range v {
			v[key] = deferIn(v[key], taskEnv)
		}
	}
	return value
}

// ExpandRunVariables replaces the marked variables in text. Values are not
// expanded again. It fails if a variable has no value, or if the values exceed maxExpansion.
func ExpandRunVariables(text string, values map[string]string) (expanded string, err error) {
	inserted := 0
	expanded = deferredPattern.ReplaceAllStringFunc(text, func(match string) string {
		if match == quotedDollar {
			return "$"
		}
		name := match[len("${gangd.") : len(match)-1]
		if !isRunVariable(name) && !isJobspecVariable(name) {
			return match // a tenant's args must not read the template's environment
		}
		value, set := values[name]
		if param, isParam := strings.CutPrefix(name, ParamPrefix); !set && isParam {
			err = fmt.Errorf("${%s} is not set: add %s to the gang's params", name, param)
		} else if !set {
			err = fmt.Errorf("${%s} is not set", name)
		}
		inserted += len(value)
		if inserted > maxExpansion {
			err = fmt.Errorf("the variables in one value exceed %d bytes", maxExpansion)
			value = ""
		}
		return value
	})
	return expanded, err
}
