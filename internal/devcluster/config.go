package devcluster

import (
	"crypto/sha1"
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty/function"
	"github.com/zclconf/go-cty/cty/function/stdlib"
	ctyjson "github.com/zclconf/go-cty/cty/json"

	"github.com/gangd/gangd/terraform/dev"
)

// These are the names of the agents. Each agent has a directory with the same name, which holds its configuration file.
const (
	consulName = "consul"
	serverName = "server-0"
	gangdName  = "gangd-0"
)

func clientName(i int) string { return fmt.Sprint("client-", i) }

const (
	nodesPerLeaf   = 2
	leavesPerSpine = 4
	// heartbeatGrace is Nomad's heartbeat_grace. It is long because ranks compete with Nomad's agents for one
	// machine's CPUs, which delays heartbeats.
	heartbeatGrace = "20s"
)

// template is a file in terraform/dev/templates, with the variables that main.tf passes to it by default.
// TestConfigs_MatchTerraform checks that the two agree.
type template struct {
	file      string
	variables map[string]any
}

// MarshalJSON renders the template as a JSON string, so that it can be the value of another template's variable.
func (t template) MarshalJSON() ([]byte, error) {
	text, err := t.render()
	if err != nil {
		return nil, err
	}
	return json.Marshal(text)
}

func tlsDir(dir string) string { return filepath.Join(dir, "tls") }

func securityTemplate(dir string) template {
	return template{"nomad-security.hcl.tftpl", map[string]any{"name": "", "tls_dir": tlsDir(dir), "production": false}}
}

func consulTemplate(dir string, p Ports) template {
	return template{"consul.hcl.tftpl", map[string]any{
		"name": consulName, "data_dir": filepath.Join(dir, consulName, "data"), "log_level": "INFO",
		"base_port": p.Base, "server": true, "join": []string{},
		"auth": true, "tls_dir": tlsDir(dir), "production": false,
	}}
}

func serverTemplate(dir string, p Ports) template {
	return template{"nomad-server.hcl.tftpl", map[string]any{
		"name": serverName, "data_dir": filepath.Join(dir, serverName, "data"), "log_level": "INFO",
		"ports":          map[string]int{"http": p.Base + nomadHTTP, "rpc": p.Base + nomadRPC, "serf": p.Base + nomadSerf},
		"consul_address": p.address(consulHTTP), "servers": 1, "auth": true, "security": securityTemplate(dir), "production": false,
		"min_heartbeat_ttl": "5s", "heartbeat_grace": heartbeatGrace, "failover_heartbeat_ttl": "20s",
	}}
}

func clientTemplate(dir string, p Ports, i int) template {
	return template{"nomad-client.hcl.tftpl", map[string]any{
		"name": clientName(i), "dir": filepath.Join(dir, clientName(i)), "log_level": "INFO",
		"http_port": p.Base + firstClientHTTP + i, "task_ports": 20000 + 120*i,
		"consul_address": p.address(consulHTTP), "server_addresses": []string{p.address(nomadRPC)}, "link_address": "",
		"node_pool": nil, "leaf": i / nodesPerLeaf, "spine": i / nodesPerLeaf / leavesPerSpine,
		"gpus": GPUsPerNode, "grouping": "gpu", "cpu_mhz": 200000, "memory_mib": 1 << 20,
		"max_kill_timeout": "10m", "cgroup_parent": fmt.Sprintf("/gangd-dev-%.4x-%d", sha1.Sum([]byte(dir)), i), "client_config": "",
		"with_plugins": true, "plugin_dir": filepath.Join(dir, "plugins"), "weights_cache": true,
		"real_gpus": false, "weak_isolation": false, "spot": false, "auth": true, "security": securityTemplate(dir), "production": false,
	}}
}

// jobsNamespace is the namespace that jobspecs/ddim/sea.nomad.hcl uses.
const jobsNamespace = "gangs"

func gangdTemplate(dir string, o Options) template {
	p := o.Ports
	return template{"gangd.hcl.tftpl", map[string]any{
		"name": gangdName, "log_level": "info", "blob_url": "file://" + filepath.Join(dir, "blob"),
		"http_address": p.address(gangdHTTP), "link_address": p.address(gangdLink), "link_advertise": "",
		"consul_address": p.ConsulURL(), "nomad_address": p.NomadURL(), "namespace": "default", "node_pool": "default",
		"ready_timeout": "60s", "lane_idle": "5m", "protected": "",
		"operator_token": filepath.Join(dir, "operator.token"), "jobs_namespace": jobsNamespace, "production": false,
		"tenant_images": len(o.Configs) == 0, // only one tenant_defaults block is allowed, and o.Configs may have it
	}}
}

// render evaluates the template like Terraform's templatefile function.
func (t template) render() (string, error) {
	source, err := dev.Files.ReadFile("templates/" + t.file)
	if err != nil {
		return "", err
	}
	expression, diags := hclsyntax.ParseTemplate(source, t.file, hcl.InitialPos)
	if diags.HasErrors() {
		return "", diags
	}
	encoded, err := json.Marshal(t.variables)
	if err != nil {
		return "", err
	}
	var variables ctyjson.SimpleJSONValue
	if err := variables.UnmarshalJSON(encoded); err != nil {
		return "", err
	}
	text, diags := expression.Value(&hcl.EvalContext{
		Variables: variables.AsValueMap(),
		Functions: map[string]function.Function{"jsonencode": stdlib.JSONEncodeFunc, "length": stdlib.LengthFunc, "max": stdlib.MaxFunc},
	})
	if diags.HasErrors() {
		return "", diags
	}
	return text.AsString(), nil
}

// renderConfigs returns each agent's configuration, by name.
func renderConfigs(dir string, o Options) (map[string]string, error) {
	templates := map[string]template{
		consulName: consulTemplate(dir, o.Ports), serverName: serverTemplate(dir, o.Ports), gangdName: gangdTemplate(dir, o),
	}
	for i := range o.Nodes {
		t := clientTemplate(dir, o.Ports, i)
		t.variables["real_gpus"] = o.RealGPUs
		t.variables["weak_isolation"] = o.WeakIsolation
		if o.Classifier && i > 0 {
			// Nomad clients that share a Consul agent deregister each other's services, so only the first client uses Consul.
			t.variables["consul_address"] = "unix://" + dir + "/no-consul"
			t.variables["link_address"] = o.Ports.address(gangdLink)
		}
		templates[clientName(i)] = t
	}
	configs := make(map[string]string)
	for name, t := range templates {
		text, err := t.render()
		if err != nil {
			return nil, fmt.Errorf("configure %s: %w", name, err)
		}
		configs[name] = text
	}
	videos, err := dev.Files.ReadFile("videos.hcl")
	configs[gangdName] += string(videos)
	return configs, err
}
