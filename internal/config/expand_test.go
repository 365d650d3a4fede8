package config

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/gang"
)

func expandGang(name, src string, in VariableInputs) (gang.Spec, error) {
	expanded, err := ExpandVariables(name, []byte(src), in)
	if err != nil {
		return gang.Spec{}, err
	}
	specs, err := ParseGangs(name, expanded)
	if err != nil {
		return gang.Spec{}, err
	}
	return specs[0], nil
}

func gangWithAttributes(attributes string) string {
	return "gang \"sea\" {\n  template = \"ddim\"\n  gpus = 1\n" + attributes + "\n}\n"
}

func TestExpandVariables_AppliesPrecedenceAndTypes(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"a.hcl": "\ufeffc = 3\r\nd = 3\r\ne = 3\r\n", "b.json": `{"d": 4, "e": 4, "text": "${x}"}`, "prompt.txt": "a boat\r\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	src := `variables {
  a = 1
  b = 1
  c = 1
  d = 1
  e = 1
}
variable "text" {}
variable "tier" { default = null }
variable "sizes" { type = list(number) }
locals {
  double = [for n in local.sizes : 2 * n]
  sizes  = var.sizes
}
` + gangWithAttributes(`tier = var.tier
topology { require = lower("LEAF") }
command = <<-END
  run ${var.a}
  END
args = ["$${RANK}", var.e]
params = { all = [var.a, var.b, var.c, var.d, var.e, var.text, local.double, chomp(file("prompt.txt")), null] }`)
	env := map[string]string{"GANGD_VAR_b": "2", "GANGD_VAR_c": "2"}
	spec, err := expandGang(filepath.Join(dir, "sea.hcl"), "\ufeff"+strings.ReplaceAll(src, "\n", "\r\n"), VariableInputs{
		Getenv:      func(name string) string { return env[name] },
		Files:       []string{filepath.Join(dir, "a.hcl"), filepath.Join(dir, "b.json")},
		Assignments: []string{"e=9", "e=5", "sizes=[-1, 0.25]"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if string(spec.Params) != `{"all":[1,2,3,4,5,"${x}",[-2,0.5],"a boat",null]}` || spec.Tier != DefaultTier || spec.Topology.Require != "leaf" ||
		strings.Join(spec.Overrides.Args, " ") != "${RANK} 5" || spec.Overrides.Command != "run 1\n" {
		t.Errorf("params %s, tier %q, %+v, %+v", spec.Params, spec.Tier, spec.Topology, spec.Overrides)
	}
}

func TestExpandVariables_NeverParsesAValueAsSyntax(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.StringOf(rapid.RuneFrom([]rune("$$%{{}\\\"bfu=<#\n\r\b\f\x1b海"))).Draw(t, "value")
		spec, err := expandGang("f", "variable \"v\" {}\n"+gangWithAttributes("params = { (var.v) = var.v }"), VariableInputs{Assignments: []string{"v=" + value}})
		var params map[string]string
		if err != nil || json.Unmarshal(spec.Params, &params) != nil || len(params) != 1 || params[value] != value {
			t.Fatalf("got params %s and error %v, want the variable's text as both key and value", spec.Params, err)
		}
	})
}

func TestExpandVariables_ReportsErrors(t *testing.T) {
	const number = "variable \"n\" {\n type = number\n validation {\n condition = var.n > 0\n error_message = \"Too few.\"\n }\n}\n"
	for _, c := range []struct{ src, vars, want string }{
		{number, "", "f:1: Unset variable"},
		{number, "n=x", "-var n:1: Invalid value"},
		{number, "n=0", "Too few."},
		{number, "n", "expected NAME=VALUE"},
		{number, "n=1 m=1", `no variable "m"`},
		{number + number, "n=1", "f:8: Duplicate variable"},
		{number + gangWithAttributes("params = {\n a = var.n\n}\ninfra_retries = -var.n"), "n=1", "f:14: Invalid infra_retries"},
		{number + gangWithAttributes("params = { a = var.n, a = 2 }"), "n=1", "Duplicate key"},
		{"locals {\n a = local.b\n b = local.a\n}\n", "", "f:2: Cycle in locals"},
		{gangWithAttributes(`args = ["${RANK}"]`), "", `"$${RANK}"`},
		{gangWithAttributes(`tier = var.x`), "", `named "x"`},
		{gangWithAttributes(`params = { a = 1 / 0 }`), "", "f:4: Invalid params"},
		{`{"name": "sea"}`, "n=1", "Variables require HCL"},
	} {
		if _, err := expandGang("f", c.src, VariableInputs{Assignments: strings.Fields(c.vars)}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("want %q, got %v", c.want, err)
		}
	}
}

func TestParseGangs_DoesNotCallFunctions(t *testing.T) {
	if _, err := ParseGangs("request", []byte(gangWithAttributes(`params = { a = file("doc.go") }`))); err == nil {
		t.Error("a request could read a file")
	}
}
