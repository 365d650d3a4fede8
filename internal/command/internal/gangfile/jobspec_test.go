package gangfile

import (
	"bytes"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
)

func TestLoad_LocatesErrorsInTheNomadJob(t *testing.T) {
	const job = `{"Job": {"ID": "a", "Type": "batch", "Meta": {"gangd_max_run": "soon"}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "docker",
		"Resources": {"Devices": [{"Name": "gpu"}]}, "Env": {"GANGD_ATTEMPT": "1"}, "Config": {"image": "a", "auth": [{"username": "u", "password": "hunter2"}]}}]}]}}`
	var stderr bytes.Buffer
	_, code := Load(t.Context(), &terminal.Terminal{In: strings.NewReader(job), Err: &stderr, Getenv: commandtest.AddressOnly("")}, "-", new(Inputs), upload.AssumeStored)
	for _, want := range []string{"<stdin>: meta > gangd_max_run: ", `<stdin>: group "g" > task "t" > env: GANGD_ATTEMPT is reserved`} {
		if got := stderr.String(); code != exit.Refused || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("exit code %d; want %q in:\n%s", code, want, got)
		}
	}
}
