package compat

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
	pluginsettings "github.com/gangd/gangd/plugins/settings"
)

// releasedNames is the content of interface.json.
type releasedNames struct {
	Commands, HCL, Plugins, Reference                map[string][]string
	Task, Handle, Codes, Metrics, Targets, Variables []string
	// Defaults are the HCL expressions of Terraform variables.
	Defaults map[string]string
}

// previous is the directory of the only release whose interface is checked.
const previous = "testdata/" + PreviousRelease

func releasedInterface(t *testing.T) releasedNames {
	return decode[releasedNames](t, read(t, previous, "interface.json"))
}

// upgradedConfigDir returns a copy of the previous release's configuration files, after the upgrade steps.
func upgradedConfigDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	files, err := os.ReadDir(filepath.Join(previous, "config"))
	must(t, err)
	for _, file := range files {
		text, err := UpgradeConfig(read(t, previous, "config", file.Name()))
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, file.Name()), []byte(text), 0o600))
	}
	return dir
}

// sources concatenates the Go files under the directories, without tests.
func sources(t *testing.T, dirs ...string) string {
	t.Helper()
	var all strings.Builder
	for _, dir := range dirs {
		must(t, filepath.WalkDir(filepath.Join(root, dir), func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				all.WriteString(read(t, path))
			}
			return err
		}))
	}
	return all.String()
}

// requireNames checks that text matches pattern with each name in place of NAME.
func requireNames(t *testing.T, kind string, names []string, pattern, text string) {
	t.Helper()
	for _, name := range names {
		if slices.Contains(removedNames[kind], name) {
			continue
		}
		if !regexp.MustCompile("(?m)" + strings.Replace(pattern, "NAME", regexp.QuoteMeta(name), 1)).MatchString(text) {
			t.Errorf("the released %s %s is gone", kind, name)
		}
	}
}

// requireAll checks that current has each released fact. A fact starts with the name that it describes.
func requireAll(t *testing.T, kind string, released, current []string) {
	t.Helper()
	for _, fact := range released {
		name, _, _ := strings.Cut(fact, " ")
		if !slices.Contains(current, fact) && !slices.Contains(removedNames[kind], name) {
			t.Errorf("removed or changed %s: %s", kind, fact)
		}
	}
}

func TestCLI_KeepsCommandsAndFlags(t *testing.T) {
	for command, flags := range releasedInterface(t).Commands {
		help := gangd(t, append(strings.Fields(command), "-h")...)
		requireNames(t, "command", []string{command}, `^Usage: gangd NAME\b`, help)
		requireNames(t, command+" flag", flags, `^ +NAME( |=|$)`, help)
	}
}

// The output may gain lines and fields, and its messages may be reworded.
func TestCLI_KeepsExitCodesAndJSONOutput(t *testing.T) {
	type invocation struct {
		Args   []string
		Exit   int
		Output []any
	}
	dir := upgradedConfigDir(t)
	for _, released := range decode[[]invocation](t, read(t, previous, "commands.json")) {
		stdout, stderr, exit := runGangd(t, dir, released.Args...)
		if exit != released.Exit {
			t.Errorf("gangd %v: exit code was %d, is %d\n%s", released.Args, released.Exit, exit, stderr)
			continue
		}
		rest := lines(stdout)
		for _, was := range released.Output {
			at := slices.IndexFunc(rest, func(line string) bool { return Missing(was, decode[any](t, line), "reason") == nil })
			if at < 0 {
				t.Errorf("gangd %v no longer prints %v:\n%s", released.Args, was, stdout)
			}
			rest = rest[at+1:]
		}
	}
}

// TestCoreStoredData sees most codes on a running agent. This also covers
// those that appear only after a rare fault.
func TestSources_DeclareReleasedNames(t *testing.T) {
	code := sources(t, "internal", "gangd")
	names := releasedInterface(t)
	requireNames(t, "code", names.Codes, `"NAME"`, code)
	requireNames(t, "make target", names.Targets, `^NAME:`, read(t, root, "Makefile"))
	for plugin, attributes := range names.Plugins {
		settings := map[string][]pluginsettings.Setting{"driver": pluginsettings.Driver, "device": pluginsettings.Device}[plugin]
		requireAll(t, "plugin setting", attributes, slices.Collect(maps.Keys(pluginsettings.Schema(settings).GetObject().GetAttributes())))
	}
}

func TestTerraform_KeepsVariablesAndDefaults(t *testing.T) {
	variables := read(t, root, "terraform/dev/variables.tf")
	names := releasedInterface(t)
	requireNames(t, "Terraform variable", names.Variables, `^variable "NAME"`, variables)
	for name, value := range names.Defaults {
		if slices.Contains(removedNames["Terraform variable"], name) || slices.Contains(removedNames["Terraform default"], name) {
			continue
		}
		requireNames(t, "default of "+name+",", []string{value}, `^variable "`+name+`" \{\n(  .*\n)*  default += NAME$`, variables)
	}
}

func TestTaskConfig_KeepsAttributes(t *testing.T) {
	var current []string
	for _, attribute := range taskconfig.Attributes {
		current = append(current, attribute.Name)
	}
	names := releasedInterface(t)
	requireAll(t, "task attribute", names.Task, current)
	requireAll(t, "handle attribute", names.Handle, taskconfig.HandleAttributes)
}

// The reference is generated from the code, and other tests fail when it is stale.
func TestReference_KeepsReleasedNames(t *testing.T) {
	var reference string
	for _, page := range []string{"cli.md", "gang-file.md", "template.md"} {
		reference += read(t, root, "docs/reference", page)
	}
	names := releasedInterface(t)
	requireNames(t, "metric", names.Metrics, "^\\| `NAME`", read(t, root, "docs/reference/metrics.md"))
	for kind, listed := range names.Reference {
		requireNames(t, kind, listed, "(^|`)NAME(`|  )", reference)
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
		must(t, os.WriteFile(path, []byte(text), 0o600))
		_, err = config.LoadAgent(path)
	}
	return err
}

// isRemovedSetting takes a path of interface.json, such as `tier "x"/grace`.
func isRemovedSetting(path string) bool {
	dotted := strings.NewReplacer(` "x"`, "", "/", ".").Replace(path)
	return slices.ContainsFunc(removedSettings, func(setting string) bool {
		return dotted == setting || strings.HasPrefix(dotted, setting+".")
	})
}

// HCL must accept each attribute, and reject a misspelling of it, which shows that its block is parsed.
func TestConfig_KeepsAttributes(t *testing.T) {
	names := releasedInterface(t)
	rejected := func(kind, path string) bool {
		text := strings.ReplaceAll(path, "/", " {\n") + " = 1\n" + strings.Repeat("}\n", strings.Count(path, "/"))
		if strings.Contains(path, "/videos/") {
			text += "videos {}\n" // required by a tenant's video limits
		}
		return strings.Contains(fmt.Sprint(parse(t, kind, text)), "Unsupported argument")
	}
	for kind, paths := range names.HCL {
		for _, path := range paths {
			if isRemovedSetting(path) {
				continue
			}
			if rejected(kind, path) || !rejected(kind, path+"_unknown") {
				t.Errorf("the released attribute %s of %s files is gone", path, kind)
			}
		}
	}
}

func TestConfig_RunsReleasedScenario(t *testing.T) {
	gangd(t, "sim", filepath.Join(upgradedConfigDir(t), "scenario.hcl"))
}

func TestConfig_KeepsValuesAndDefaults(t *testing.T) {
	released := decode[map[string]any](t, read(t, previous, "config.json"))
	for _, file := range released {
		agentSettings, _ := file.(map[string]any) // a gang file is a list
		for _, name := range removedNames["setting default"] {
			delete(agentSettings, name)
		}
	}
	encoded, err := json.Marshal(released)
	must(t, err)
	requireValues(t, "config", string(encoded), configValues(t, upgradedConfigDir(t)))
}

func TestGoClient_KeepsExportedAPI(t *testing.T) {
	requireAll(t, "Go client name", lines(read(t, previous, "client.txt")), clientAPI(t))
}

func TestGangrun_KeepsPublicAPI(t *testing.T) {
	current := output(t, "python3", "record/gangrun_api.py", root+"/jobspecs/gangrun/src/gangrun")
	requireAll(t, "gangrun name", lines(read(t, previous, "gangrun.txt")), lines(current))
}
