package task

import (
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestLaneConfig_WithholdsTheNodesCredentialsFromTenants(t *testing.T) {
	credentials := []string{"HF_TOKEN", "PGPASSWORD", "MYSQL_PWD", "DB_PASS", "WANDB_API_KEY", "CONSUL_HTTP_AUTH", "AZURE_STORAGE_CONNECTION_STRING"}
	settings := []string{"TOKENIZERS_PARALLELISM", "NCCL_IB_PKEY", "LD_LIBRARY_PATH", "GIT_AUTHOR_NAME", "https_proxy", "PWD"}
	for config, runsTenantsCode := range map[string]bool{
		`run_as = "tenant"`:          true,
		`allow_overrides = ["args"]`: true,
		``:                           false,
	} {
		task := validTask(t, "command = \"sh\"\nenv { SHARED_TOKEN = \"node\" }\n"+config)
		for _, name := range append(append(credentials, settings...), "SHARED_TOKEN") {
			t.Setenv(name, "node")
			task.Env[name] = "node"
		}
		task.Env["TEMPLATE_TOKEN"] = "template"
		c, err := laneConfig(task, lane.Node{})
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range credentials {
			if _, inherited := c.Env[name]; inherited == runsTenantsCode {
				t.Errorf("with %q, %s is inherited: %t", config, name, inherited)
			}
		}
		for _, name := range append(settings, "SHARED_TOKEN", "TEMPLATE_TOKEN") {
			if c.Env[name] == "" {
				t.Errorf("with %q, %s is missing", config, name)
			}
		}
	}
}
