package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
)

const root = "../.."

type releasedNames struct {
	Commands, HCL, Plugins             map[string][]string
	Codes, Metrics, Targets, Variables []string
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	return value
}

func released(t *testing.T) releasedNames {
	return decode[releasedNames](t, read(t, "testdata/6e0c557/interface.json"))
}

// gangd runs the binary of `make build`, and returns its standard output.
func gangd(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), root+"/.bin/gangd", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("gangd %v: %v\n%s", args, err, &stderr)
	}
	return string(out)
}

// sources concatenates the Go files under the directories, without tests.
func sources(t *testing.T, dirs ...string) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range dirs {
		err := filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				all.WriteString(read(t, path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return all.String()
}

// requireNames checks that text matches pattern with each name in place of NAME.
func requireNames(t *testing.T, kind string, names []string, pattern, text string) {
	t.Helper()
	for _, name := range names {
		if !regexp.MustCompile("(?m)" + strings.Replace(pattern, "NAME", regexp.QuoteMeta(name), 1)).MatchString(text) {
			t.Errorf("the released %s %s is gone", kind, name)
		}
	}
}

func TestCommandsAndFlagsRemain(t *testing.T) {
	for command, flags := range released(t).Commands {
		requireNames(t, command+" flag", flags, `^ +NAME( |=|$)`, gangd(t, command, "-h"))
	}
}

// TestRelease sees most codes and metrics on a running agent. This covers those
// too that only a rare fault brings out.
func TestNamesRemainDeclared(t *testing.T) {
	names, code := released(t), sources(t, "internal", "gangd")
	requireNames(t, "code", names.Codes, `"NAME"`, code)
	requireNames(t, "metric", names.Metrics, `"NAME"`, code)
	requireNames(t, "make target", names.Targets, `^NAME:`, read(t, root+"/Makefile"))
	requireNames(t, "Terraform variable", names.Variables, `^variable "NAME"`, read(t, root+"/terraform/dev/variables.tf"))
	for plugin, attributes := range names.Plugins {
		requireNames(t, plugin+" plugin attribute", attributes, `Attr\("NAME"`, sources(t, "plugins/"+plugin))
	}
}

func parse(t *testing.T, kind, text string) (err error) {
	switch kind {
	case "gang":
		_, err = config.ParseGangs("probe.hcl", []byte(text))
	case "scenario":
		_, err = config.ParseScenario("probe.hcl", []byte(text))
	default:
		path := filepath.Join(t.TempDir(), "probe.hcl")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err = config.LoadAgent(path)
	}
	return err
}

// HCL rejects a misspelling of each attribute, which shows that its block is
// read, and does not reject the attribute itself.
func TestHCLAttributesRemain(t *testing.T) {
	rejected := func(kind, path string) bool {
		text := strings.ReplaceAll(path, "/", " {\n") + " = 1\n" + strings.Repeat("}\n", strings.Count(path, "/"))
		if strings.Contains(path, "/videos/") {
			text += "videos {}\n" // required by a tenant's video limits
		}
		return strings.Contains(fmt.Sprint(parse(t, kind, text)), "Unsupported argument")
	}
	for kind, paths := range released(t).HCL {
		for _, path := range paths {
			if rejected(kind, path) || !rejected(kind, path+"_unknown") {
				t.Errorf("the released attribute %s of %s files is gone", path, kind)
			}
		}
	}
}

func TestReleasedFilesLoad(t *testing.T) {
	const dir = "testdata/6e0c557/config/"
	if _, err := config.LoadAgent(dir+"agent.hcl", dir+"videos.hcl"); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"sea.gang.hcl", "wan.gang.hcl"} {
		if err := parse(t, "gang", read(t, dir+name)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	gangd(t, "sim", dir+"scenario.hcl")
}

// Replay exits 1 at the first decision that differs from the recorded one.
func TestReleasedRecordingPrintsWhole(t *testing.T) {
	const path = "testdata/6e0c557/recording.jsonl"
	recorded := strings.Split(strings.TrimSpace(read(t, path)), "\n")[1:] // after the header
	printed := strings.Split(strings.TrimSpace(gangd(t, "sim", "-replay", path, "-json")), "\n")
	if len(printed) != len(recorded) {
		t.Fatalf("%d of %d steps are printed", len(printed), len(recorded))
	}
	var decided []string
	for i, line := range recorded {
		step := decode[map[string]any](t, line)
		for _, lost := range Missing(step, decode[any](t, printed[i])) {
			t.Errorf("step %d: %s", i+1, lost)
		}
		if step["decisions"] != nil {
			decided = append(decided, strconv.Itoa(int(step["n"].(float64))))
		}
	}
	requireNames(t, "step", decided, `^ *NAME `, gangd(t, "sim", "-replay", path))
}

func TestMissingAllowsOnlyAdditions(t *testing.T) {
	was := decode[any](t, `{"a": [{"b": 1}], "c": null, "why": "x"}`)
	for is, want := range map[string]int{
		`{"a": [{"b": 1, "new": 2}], "c": null, "why": "y"}`: 0,
		`{"a": [{"b": 2}], "c": null, "why": "x"}`:           1,
		`{"a": [], "why": {}}`:                               3,
	} {
		if got := Missing(was, decode[any](t, is), "why"); len(got) != want {
			t.Errorf("%s: %q, want %d differences", is, got, want)
		}
	}
}
