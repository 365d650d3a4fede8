package gangfile

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/command/internal/upload"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/jobspec"
)

// specRecorder is an agent that only parses the requests that it receives.
type specRecorder struct {
	client *client.Client
	specs  chan []gang.Spec
}

func startSpecRecorder(t *testing.T) *specRecorder {
	r := &specRecorder{specs: make(chan []gang.Spec, 1)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body)
		specs, err := config.ParseGangsJSON("request", body)
		if err != nil {
			t.Errorf("the agent rejects %s: %v", body, err)
		}
		r.specs <- specs
		io.WriteString(w, "{}")
	}))
	t.Cleanup(server.Close)
	var err error
	r.client, err = client.New(client.Config{Address: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// compare submits a Nomad job, and checks that the agent parses the same specification that the translation produced.
// It returns false if the job is invalid.
func (r *specRecorder) compare(t *testing.T, path string, meta map[string]string) bool {
	t.Helper()
	term := &terminal.Terminal{Err: io.Discard, Getenv: commandtest.AddressOnly("http://agent.invalid")}
	f, code := Load(t.Context(), term, path, &Inputs{Job: jobspec.Options{Meta: meta, Incomplete: true}}, upload.AssumeStored)
	if code != exit.OK {
		return false
	}
	if _, err := f.Submit(t.Context(), r.client); err != nil {
		t.Fatalf("%s with %v: %v", path, meta, err)
	}
	if o := f.Specs[0].Overrides; len(o.Files) == 0 {
		o.Files = nil // a request omits an empty map, and so does the stored specification
	}
	if got := <-r.specs; !reflect.DeepEqual(got, f.Specs) {
		t.Errorf("%s with %v:\n got %s\nwant %s", path, meta, gang.Encode(got), gang.Encode(f.Specs))
	}
	return true
}

// This test needs the nomad command, which `make tools` installs.
func TestSubmit_SampleJobsKeepTheirSpecification(t *testing.T) {
	bin, _ := filepath.Abs("../../../../.bin")
	t.Setenv("PATH", os.Getenv("GANGD_BIN_DIR")+":"+bin+":"+os.Getenv("PATH"))
	agent := startSpecRecorder(t)
	paths, _ := filepath.Glob("../../../jobspec/testdata/*.nomad.hcl")
	for _, path := range paths {
		golden, err := os.ReadFile(strings.TrimSuffix(path, ".nomad.hcl") + ".golden")
		if err != nil {
			t.Fatal(err)
		}
		translates := strings.HasSuffix(string(golden), "}")
		if valid := agent.compare(t, path, nil); valid != translates {
			t.Errorf("%s: valid = %t, want %t", path, valid, translates)
		}
	}
	if len(paths) == 0 {
		t.Error("found no sample jobs")
	}
}

// A new attribute fails this test until client.GangRequest has a field for it.
func TestSubmit_MetaKeysKeepTheirValues(t *testing.T) {
	const job = `{"Job": {"ID": "a", "Type": "batch", "TaskGroups": [{"Name": "g", "Count": 2, "Tasks": [{"Name": "t", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "gpu", "Count": 2}]}, "Env": {"KEY": "k"}, "Config": {"command": "true"}}]}]}}`
	path := filepath.Join(t.TempDir(), "job.json")
	if err := os.WriteFile(path, []byte(job), 0o600); err != nil {
		t.Fatal(err)
	}
	values := []string{
		"", "true", "false", "0", "1", "2", "0s", "45s", "1.5h", "7d", "80GB", "0-1", "leaf", "none", "node", "never", "KEY", "job.json",
		"prep-3o0im9bc", "clips=prep-3o0im9bc", "a=1,b=<x>", "4=2m,2=3m", "sha256:" + strings.Repeat("a", 64),
		gang.CheckpointSignals[0], gang.CheckpointLayouts[0], gang.CheckpointKeeps[0],
	}
	agent := startSpecRecorder(t)
	for _, key := range jobspec.MetaKeys() {
		valid := 0
		for _, value := range values {
			if agent.compare(t, path, map[string]string{"gangd_" + key: value}) {
				valid++
			}
		}
		if valid == 0 {
			t.Errorf("add a valid value for gangd_%s", key)
		}
	}
}
