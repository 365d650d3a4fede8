package command

import (
	"bytes"
	"strings"
	"testing"
)

func TestLoadJobspec_ShowsFaultsWhereTheyAreInTheJob(t *testing.T) {
	const job = `{"Job": {"ID": "a", "Type": "batch", "Meta": {"gangd_max_run": "soon"}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "docker",
		"Resources": {"Devices": [{"Name": "gpu"}]}, "Env": {"GANGD_ATTEMPT": "1"}, "Config": {"image": "a", "auth": [{"username": "u", "password": "hunter2"}]}}]}]}}`
	var stderr bytes.Buffer
	_, code := (&terminal{in: strings.NewReader(job), err: &stderr, getenv: addressOnly("")}).loadGangFile(t.Context(), "-", new(fileInputs), uploadsNothing)
	for _, want := range []string{"<stdin>: meta > gangd_max_run: ", `<stdin>: group "g" > task "t" > env: GANGD_ATTEMPT is reserved`} {
		if got := stderr.String(); code != exitRefused || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("exit code %d; want %q in:\n%s", code, want, got)
		}
	}
}

func TestNomadJob_OnlyValidateListsGeneralDifferences(t *testing.T) {
	const job = `{"Job": {"ID": "hello", "Type": "batch", "TaskGroups": [{"Name": "workers", "Count": 2, "Tasks": [{"Name": "hello", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "nvidia/gpu", "Count": 8}]}, "Config": {"command": "echo", "args": ["${NOMAD_ALLOC_INDEX}"]}}]}]}}`
	code, _, errOut := play(t.Context(), session{args: []string{"submit", "-detach", "-"}, stdin: job, address: start(t, new(world))})
	if code != exitOK || errOut != "" {
		t.Errorf("submit: exit code %d:\n%s", code, errOut)
	}
	code, _, errOut = play(t.Context(), session{args: []string{"validate", "-"}, stdin: job})
	if code != exitOK || !strings.Contains(errOut, "if one allocation fails, all are stopped") {
		t.Errorf("validate: exit code %d:\n%s", code, errOut)
	}
}
