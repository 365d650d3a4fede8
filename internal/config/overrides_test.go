package config

import (
	"bytes"
	"errors"
	"io/fs"
	"reflect"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func gangWith(attributes string) []byte {
	return []byte("gang \"a\" {\n  template = \"t\"\n  " + attributes + "\n  gpus = 1\n}\n")
}

func TestParseGangs_ReadsOverrides(t *testing.T) {
	for attributes, want := range map[string]*gang.Overrides{
		`env = {}`:                               nil,
		`command = "python"`:                     {Command: "python"},
		`args = []`:                              {Args: []string{}},
		`args = ["a b", 3, 0.5, "$${RANK}", ""]`: {Args: []string{"a b", "3", "0.5", "${RANK}", ""}},
		`env = { A = 1, B = true }`:              {Env: map[string]string{"A": "1", "B": "true"}},
	} {
		specs, err := ParseGangs("g.hcl", gangWith(attributes))
		if err != nil || !reflect.DeepEqual(specs[0].Overrides, want) {
			t.Errorf("%s: got %s, %v; want %+v", attributes, gang.Encode(specs), err, want)
		}
	}
}

func TestParseGangs_RejectsInvalidOverrides(t *testing.T) {
	id := `"sha256:` + strings.Repeat("a", 64) + `"`
	for _, attributes := range []string{
		`command = ""`, `command = ["a"]`, `command = "--flag"`, `command = "A=b"`,
		`args = "a"`, `args = [null]`, `args = [["a"]]`, `args = ["\u0000"]`,
		`args = ["` + strings.Repeat("x", gang.MaxOverrideBytes+1) + `"]`,
		`env = ["A=b"]`, `env = { "A=B" = "c" }`, `env = { GANGD_ATTEMPT = "0" }`, `env = { CUDA_VISIBLE_DEVICES = "0" }`,
		`files = ["local.py"]`, `files = { a = 1 }`, `files = { "../a" = ` + id + ` }`, `files = { "/a" = ` + id + ` }`,
		`files = { a = ` + id + `, "a/b" = ` + id + ` }`,
	} {
		r, err := readGangs("g.hcl", gangWith(attributes))
		if err != nil {
			t.Fatal(err)
		}
		if got, want := fieldOf(append(r.diags, r.refusals...)), strings.Fields(attributes)[0]; got != want {
			t.Errorf("%.60s: the error is about %q, want %q", attributes, got, want)
		}
	}
}

func TestResolveFiles(t *testing.T) {
	sum := strings.Repeat("a", 64)
	resolve := func(name, local string) (map[string]string, error) {
		if local != "./src" {
			return nil, fs.ErrNotExist
		}
		return map[string]string{name + "/é.py": "sha256:" + sum}, nil
	}
	inHCL := append(gangWith("files = [\n\"./src\", # é\n]"), gangWith(`files = { src = "./src" }`)...)
	inJSON := `{"name": "a", "files": ["./src"], "template": "t", "gpus": 1}`
	for name, src := range map[string][]byte{
		"HCL":  inHCL,
		"CRLF": bytes.ReplaceAll(inHCL, []byte("\n"), []byte("\r\n")),
		"BOM":  append([]byte("\ufeff"), inHCL...),
		"JSON": []byte(" [" + inJSON + ",\n" + inJSON + "]"),
	} {
		resolved, err := ResolveFiles("g", src, resolve)
		if err != nil || bytes.Count(resolved, []byte("\n")) != bytes.Count(src, []byte("\n")) {
			t.Fatalf("%s: got %s, %v; want as many lines as before", name, resolved, err)
		}
		parse := ParseGangs
		if IsJSON(src) {
			parse = ParseGangsJSON
		}
		specs, err := parse("g", resolved)
		if err != nil || specs[0].Overrides.Files["src/é.py"].SHA256 != sum || !reflect.DeepEqual(specs[0], specs[1]) {
			t.Errorf("%s: got %s, %v", name, gang.Encode(specs), err)
		}
	}
	if _, err := ResolveFiles("g", gangWith(`files = ["missing"]`), resolve); !errors.As(err, new(*ParseError)) {
		t.Errorf("a missing file gives %v, want a ParseError", err)
	}
}
