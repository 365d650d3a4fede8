package devcluster

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// moduleConfigs evaluates terraform/dev, and returns each agent's configuration.
func moduleConfigs(t *testing.T, program string, variables ...string) map[string]string {
	dir := t.TempDir()
	command := func(args ...string) *exec.Cmd {
		cmd := exec.Command(program, append([]string{"-chdir=../../terraform/dev"}, args...)...)
		cmd.Env = append([]string{"HOME=" + dir, "PATH=" + os.Getenv("PATH"), "TF_DATA_DIR=" + dir, "CHECKPOINT_DISABLE=1"}, variables...)
		return cmd
	}
	output(t, command("init", "-input=false", "-backend-config=path="+filepath.Join(dir, "state")))
	console := command("console")
	console.Stdin = strings.NewReader("base64encode(jsonencode(merge(local.consul_configs, " +
		"{ for a in concat(local.servers, local.clients, local.agents) : a.name => a.config })))")
	// Messages about a slow state lock may surround the quoted result.
	_, result, _ := strings.Cut(output(t, console), `"`)
	result, _, _ = strings.Cut(result, `"`)
	encoded, err := base64.StdEncoding.DecodeString(result)
	must(t, err)
	var configs map[string]string
	must(t, json.Unmarshal(encoded, &configs))
	return configs
}

func TestConfigs_MatchTerraform(t *testing.T) {
	checkConfigsEqual(t, "../../.bin/terraform")
}

// checkConfigsEqual compares the configurations of gangd dev with those that program renders from terraform/dev.
func checkConfigsEqual(t *testing.T, program string) {
	// Nine nodes reach a second spine.
	got, err := renderConfigs("/data", Options{Nodes: 9, Ports: Ports{Base: DefaultBasePort}})
	must(t, err)
	want := moduleConfigs(t, program, "TF_VAR_clients=9", "TF_VAR_data_dir=/data", "TF_VAR_blob_dir=/data/blob",
		"TF_VAR_heartbeat_grace="+heartbeatGrace, "TF_VAR_jobs_namespace="+jobsNamespace, "TF_VAR_tenant_images=true")
	if len(got) != len(want) {
		t.Errorf("gangd dev has %d agents, and terraform/dev has %d", len(got), len(want))
	}
	for name := range want {
		if got[name] != want[name] {
			t.Fatalf("%s differs. gangd dev:\n%s\nterraform/dev:\n%s", name, got[name], want[name])
		}
	}
}
