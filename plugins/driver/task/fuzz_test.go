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

// The config block of a template is parsed twice. gangd parses it from Nomad's stored job when a gang is submitted,
// and the driver parses it when a lane is opened. The two must agree, so that gangd accepts no gang whose lanes
// cannot start, and refuses no gang that could run. The one exception is that gangd rejects two things that HCL
// silently drops: a null in a list or a block, and a key named "//".
func FuzzConfigBlock_ParsersAgree(f *testing.F) {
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
		storedJSON, err := json.Marshal(block)
		if err != nil || strings.Contains(string(storedJSON), "${") || strings.Contains(string(storedJSON), "%{") {
			return // "${" and "%{" start an interpolation, which only the node can resolve, so such input is skipped
		}
		gangdSettings, gangdProblems := taskconfig.Parse(block)
		c := taskconfig.Default()
		driverConfig, err := plugintest.ParseBlock(taskSchema, storedJSON)
		if err == nil {
			c, err = decodeLaneConfig(plugin.TaskConfig{DriverConfig: driverConfig})
		}
		driverSettings, driverProblems := c.Settings()
		gangdIsStricter := strings.Contains(string(storedJSON), "null") || strings.Contains(string(storedJSON), `"//"`)
		if driverRefuses := err != nil || len(driverProblems) > 0; driverRefuses && len(gangdProblems) == 0 || !driverRefuses && len(gangdProblems) > 0 && !gangdIsStricter {
			t.Errorf("%s: gangd and the driver disagree on validity: gangd's problems are %v; the driver's error is %v and its problems are %v", storedJSON, gangdProblems, err, driverProblems)
		} else if !driverRefuses && !reflect.DeepEqual(driverSettings, gangdSettings) {
			t.Errorf("%s: the settings differ: gangd parsed %+v, and the driver parsed %+v", storedJSON, gangdSettings, driverSettings)
		}
	})
}
