package taskconfig

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func parseJSON(t *testing.T, block string) (Settings, []ValidationError) {
	t.Helper()
	var values map[string]any
	if err := json.Unmarshal([]byte(block), &values); err != nil {
		t.Fatal(err)
	}
	return Parse(values)
}

func TestParse_ValidatesAttributes(t *testing.T) {
	for block, want := range map[string]string{
		`{"command": "sh"}`: "",
		`{"command": "sh", "args": ["-c", 5], "env": [{"A": "1", "B": 2}], "processes": "node", "protocol": "none"}`: "",
		`{"command": "sh", "args": [], "env": {"A": "1"}, "kill_grace": "0s", "ready_timeout": "24h"}`:               "",
		`{"command": "sh", "launcher": ["apptainer", "exec", "--nv", "/images/wan.sif"]}`:                            "",
		`{"command": "sh", "args": null, "env": [], "ready_timeout": null}`:                                          "",

		`{}`:                                                 "command: is required",
		`{"command": ""}`:                                    "command: is required",
		`{"command": "sh", "comand": "x"}`:                   "comand: unknown attribute; valid attributes: " + strings.Join(attributeNames(), ", "),
		`{"command": ["sh"]}`:                                "command: expected a string, found a list",
		`{"command": "sh", "args": "-c"}`:                    `args: expected a list of strings, found "-c"`,
		`{"command": "sh", "args": ["-c", {}]}`:              "args: expected a list of strings, found a block at index 1",
		`{"command": "sh", "launcher": "bwrap"}`:             `launcher: expected a list of strings, found "bwrap"`,
		`{"command": "sh", "launcher": [""]}`:                `launcher: the first element`,
		`{"command": "sh", "env": "A"}`:                      `env: expected a block of variables, found "A"`,
		`{"command": "sh", "env": [{"A": []}]}`:              "env: expected a string for A, found a list",
		`{"command": "sh", "env": [{"A": "1"}, {"B": "2"}]}`: "env: duplicate",
		`{"command": "sh", "env": {"A=B": "1"}}`:             `env: "A=B"`,
		`{"command": "sh", "processes": "core"}`:             `processes: "core" is neither "gpu" nor "node"`,
		`{"command": "sh", "protocol": "mpi"}`:               `protocol: "mpi" is neither "gangd" nor "none"`,
		`{"command": "sh", "kill_grace": "soon"}`:            `kill_grace: "soon" is not a duration such as "5s"`,
		`{"command": "sh", "kill_grace": "1h"}`:              `kill_grace: "1h" is not between 0s and 10m0s`,
		`{"command": "sh", "ready_timeout": 90}`:             `ready_timeout: "90" is not a duration such as "5s"`,
		`{"command": "sh", "ready_timeout": "0s"}`:           `ready_timeout: "0s" is not between 1s and 24h0m0s`,
	} {
		_, errs := parseJSON(t, block)
		if got := joinErrors(errs); !strings.HasPrefix(got, want) || len(errs) != min(len(want), 1) {
			t.Errorf("%s:\ngot  %s\nwant %s", block, got, want)
		}
	}
}

func joinErrors(errs []ValidationError) string {
	var all error
	for _, err := range errs {
		all = errors.Join(all, err)
	}
	if all == nil {
		return ""
	}
	return all.Error()
}

func TestParse_SortsErrorsByAttribute(t *testing.T) {
	_, errs := parseJSON(t, `{"protocol": "mpi", "args": 1, "nice": 1, "kill_grace": "-1s"}`)
	var names []string
	for _, err := range errs {
		names = append(names, err.Attribute)
	}
	if want := []string{"args", "command", "kill_grace", "nice", "protocol"}; !slices.Equal(names, want) {
		t.Errorf("got errors for %q, want %q", names, want)
	}
}

// Only the node knows a variable's value. ready_timeout must be a literal, because the agent enforces it.
func TestParse_DefersVariablesToTheNode(t *testing.T) {
	for _, block := range []string{
		`{"command": "${NOMAD_TASK_DIR}/run"}`,
		`{"command": "sh", "kill_grace": "${meta.grace}", "protocol": "%{ if true }none%{ endif }", "args": ["${attr.cpu.arch}"]}`,
	} {
		if _, errs := parseJSON(t, block); len(errs) != 0 {
			t.Errorf("%s: got errors %v, want none", block, errs)
		}
	}
	_, errs := parseJSON(t, `{"command": "sh", "ready_timeout": "${meta.patience}"}`)
	if want := `ready_timeout: "${meta.patience}" contains a variable`; !strings.HasPrefix(joinErrors(errs), want) {
		t.Errorf("got  %s\nwant %s", joinErrors(errs), want)
	}
}

func TestParse_ReturnsSettings(t *testing.T) {
	for block, want := range map[string]Settings{
		`{"command": "sh"}`: {KillGrace: 5 * time.Second},
		`{"command": "sh", "kill_grace": "1m", "ready_timeout": "20m"}`: {KillGrace: time.Minute, ReadyTimeout: 20 * time.Minute},
	} {
		want.Checkpoint = DefaultCheckpoint()
		if got, errs := parseJSON(t, block); got != want || len(errs) != 0 {
			t.Errorf("%s: unexpected settings %+v or errors %v", block, got, errs)
		}
	}
}

// Each entry of Attributes has a field of the matching kind in Config.
func TestAttributes_MatchConfigFields(t *testing.T) {
	c := Default()
	for _, a := range Attributes {
		if is := c.stringField(a.Name) != nil; is != (a.Kind == KindString) {
			t.Errorf("attribute %s: is a string in Attributes: %v, in Config: %v", a.Name, a.Kind == KindString, is)
		}
		if is := c.listField(a.Name) != nil; is != (a.Kind == KindList) {
			t.Errorf("attribute %s: is a list in Attributes: %v, in Config: %v", a.Name, a.Kind == KindList, is)
		}
	}
	if s, errs := c.Settings(); len(errs) != 1 || s.KillGrace != 5*time.Second || c.Processes != PerGPU || c.Protocol != ProtocolGangd {
		t.Errorf("the defaults are %+v, with errors %v; want only the error for the missing command", c, errs)
	}
}

func TestParse_StopTimeoutAndPrivateNetwork(t *testing.T) {
	s, errs := parseJSON(t, `{"command": "sh", "stop_timeout": "30s", "private_network": true, "image": "engine:1"}`)
	if s.StopTimeout.Seconds() != 30 || !s.PrivateNetwork || len(errs) > 0 {
		t.Errorf("got settings %+v and errors %v, want the block's values and no error", s, errs)
	}
	for _, attributes := range []string{
		`"stop_timeout": "0s"`, `"stop_timeout": "11m"`, `"stop_timeout": 30`, `"stop_timeout": "30s", "protocol": "none"`,
		`"private_network": "yes"`, `"private_network": "${meta.private}"`,
		`"private_network": true, "launcher": ["docker"]`, `"private_network": true, "allow_overrides": ["ports"]`,
	} {
		if _, errs := parseJSON(t, `{"command": "sh", `+attributes+`}`); len(errs) != 1 || !strings.HasPrefix(attributes, `"`+errs[0].Attribute) {
			t.Errorf("%s: got errors %v, want one for the first attribute", attributes, errs)
		}
	}
}

func TestParse_LoadTogether(t *testing.T) {
	s, errs := parseJSON(t, `{"command": "sh", "load_together": true}`)
	if !s.LoadTogether || len(errs) > 0 {
		t.Errorf("got settings %+v and errors %v, want the block's values and no error", s, errs)
	}
	for _, attributes := range []string{
		`"load_together": "yes"`,
		`"load_together": "${meta.together}"`,
		`"load_together": true, "protocol": "none"`,
		`"load_together": true, "private_network": true`,
		`"load_together": true, "park_memory": "1GiB"`,
	} {
		_, errs := parseJSON(t, `{"command": "sh", `+attributes+`}`)
		if len(errs) != 1 || errs[0].Attribute != "load_together" {
			t.Errorf("%s: got errors %v, want one for the first attribute", attributes, errs)
		}
	}
}
