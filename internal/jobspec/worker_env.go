package jobspec

import (
	"regexp"
	"slices"
	"strconv"

	"github.com/gangd/gangd/internal/gang"
)

// readsVariable reports whether a shell script refers to a variable, also within $((...)).
func readsVariable(script []byte, name string) bool {
	return regexp.MustCompile(`\$(\{?|\(\([^)]*\b)` + name + `\b`).Match(script)
}

// matchesGangdValue reports whether the job sets one of torchrun's variables to the same value that gangd would. It
// assumes a command that runs once per member.
func (t *translation) matchesGangdValue(name, value string) bool {
	switch name {
	case "RANK": // in an array of single members, the job means its element's index
		return value == "${NOMAD_ALLOC_INDEX}" && !t.jobspec.IndexFromArray
	case "NODE_RANK", "GROUP_RANK":
		return value == "${NOMAD_ALLOC_INDEX}"
	case "WORLD_SIZE":
		return value == strconv.Itoa(t.members)
	}
	return name == "LOCAL_RANK" && value == "0"
}

// omitWorkerEnv removes torchrun's per-process variables for a command with several GPUs, so that it starts its own
// workers as it does under Nomad. The job keeps the variables that it sets to gangd's values. It also keeps RANK and
// WORLD_SIZE if its own scripts read them.
func (t *translation) omitWorkerEnv() {
	if t.attributes["processes"] != "node" || t.attributes["gpus_per_node"] == 1 {
		t.jobspec.KeepEnv = nil
		return
	}
	t.jobspec.OmitWorkerEnv = true
	scripts := gang.Encode([]any{t.attributes[gang.OverrideArgs], t.jobspec.Files})
	for _, name := range []string{"RANK", "WORLD_SIZE"} {
		if readsVariable(scripts, name) {
			t.jobspec.KeepEnv = append(t.jobspec.KeepEnv, name)
		}
	}
	slices.Sort(t.jobspec.KeepEnv)
	t.jobspec.KeepEnv = slices.Compact(t.jobspec.KeepEnv)
}
