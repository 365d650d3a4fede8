package command

import (
	"bytes"
	"strings"
	"testing"
)

func TestLoadJobspec_ShowsFaultsWhereTheyAreInTheJob(t *testing.T) {
	const job = `{"Job": {"ID": "a", "Type": "batch", "Meta": {"gangd_max_run": "soon"}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "docker",
		"Resources": {"Devices": [{"Name": "gpu"}]}, "Env": {"LOCAL_RANK": "1"}, "Config": {"image": "a", "auth": [{"username": "u", "password": "hunter2"}]}}]}]}}`
	var stderr bytes.Buffer
	_, code := (&terminal{in: strings.NewReader(job), err: &stderr}).loadGangFile(t.Context(), "-", new(fileInputs))
	for _, want := range []string{"<stdin>: meta > gangd_max_run: ", `<stdin>: group "g" > task "t" > env: LOCAL_RANK is reserved`} {
		if got := stderr.String(); code != exitRefused || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("exit code %d; want %q in:\n%s", code, want, got)
		}
	}
}
