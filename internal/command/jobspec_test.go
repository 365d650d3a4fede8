package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestNomadJob_OnlyValidateListsGeneralDifferences(t *testing.T) {
	const job = `{"Job": {"ID": "hello", "Type": "batch", "TaskGroups": [{"Name": "workers", "Count": 2, "Tasks": [{"Name": "hello", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "nvidia/gpu", "Count": 8}]}, "Config": {"command": "echo", "args": ["${NOMAD_ALLOC_INDEX}"]}}]}]}}`
	code, _, errOut := runCLI(t.Context(), session{args: []string{"submit", "-detach", "-"}, stdin: job, address: startAgent(t, new(fakeScheduler))})
	if code != exit.OK || errOut != "" {
		t.Errorf("submit: exit code %d:\n%s", code, errOut)
	}
	code, _, errOut = runCLI(t.Context(), session{args: []string{"validate", "-"}, stdin: job})
	if code != exit.OK || !strings.Contains(errOut, "if one allocation fails, all are stopped") {
		t.Errorf("validate: exit code %d:\n%s", code, errOut)
	}
}
