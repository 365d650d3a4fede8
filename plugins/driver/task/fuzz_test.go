package task

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// The config block of a template is parsed twice: by gangd, from Nomad's stored job, when a gang is submitted, and by
// the driver, when a lane is opened. The two must agree, so that gangd accepts no gang whose lanes cannot start, and
// refuses none that could run. The exception is that gangd rejects what HCL silently drops: a null in a list or a
// block, and a key named "//".
func FuzzBlock(f *testing.F) {
	for _, block := range []string{
		`{"command": "sh"}`,
		`{"command": "sh", "args": ["-c", 5, true, 1.5], "env": [{"A": "1", "B": 2}], "processes": "node", "protocol": "none"}`,
		`{"command": "sh", "args": [], "env": {"A": "1"}, "kill_grace": "0s", "ready_timeout": "24h"}`,
		`{"command": "sh", "launcher": ["apptainer", "exec", "--nv", "/images/wan.sif"]}`,
		`{"command": "sh", "args": null, "env": [], "ready_timeout": null}`,
		`{"command": "sh", "kill_grace": "1h"}`,
		`{"command": "sh", "env": [{"A": "1"}, {"B": "2"}]}`,
		`{"command": 1e3, "comand": "x"}`,
		`{"command": "sh", "args": [null]}`,
		`{"command": "sh", "env": {"A": null}}`,
		`{"command": "sh", "env": [null]}`,
		`{"command": "sh", "env": null, "processes": null, "launcher": null}`,
		`{"command": "sh", "kill_grace": "", "protocol": ""}`,
		`{"command": "sh", "//": "a comment"}`,
		`{"command": "sh", "launcher": [[]], "args": [[1]]}`,
		`{"command": true, "launcher": {}, "args": {}}`,
	} {
		f.Add([]byte(block))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var block map[string]any
		if json.Unmarshal(text, &block) != nil || block == nil {
			return
		}
		kept, err := json.Marshal(block)
		if err != nil || strings.Contains(string(kept), "${") || strings.Contains(string(kept), "%{") {
			return // only the node knows the value of a variable
		}
		settings, problems := taskconfig.Parse(block)
		c := taskconfig.Default()
		sent, err := plugintest.ParseBlock(taskSchema, kept)
		if err == nil {
			c, err = decodeLaneConfig(plugin.TaskConfig{DriverConfig: sent})
		}
		own, more := c.Settings()
		strict := strings.Contains(string(kept), "null") || strings.Contains(string(kept), `"//"`)
		if refused := err != nil || len(more) > 0; refused && len(problems) == 0 || !refused && len(problems) > 0 && !strict {
			t.Errorf("%s: gangd finds %v, the driver %v, %v", kept, problems, err, more)
		} else if !refused && !reflect.DeepEqual(own, settings) {
			t.Errorf("%s: to gangd it is %+v, to the driver %+v", kept, settings, own)
		}
	})
}
