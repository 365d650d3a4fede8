package settings

import (
	"flag"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config/configtest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

var update = flag.Bool("update", false, "rewrite docs/reference/template.md")

func TestReference_PageIsCurrent(t *testing.T) {
	var variables []configtest.Entry
	for _, v := range rankVariables {
		variables = append(variables, configtest.Entry{Name: strings.ReplaceAll(v.names, " ", "`, `"), Facts: []string{v.scope}, Doc: v.doc})
	}
	runVariables := slices.Concat(taskconfig.RunVariables, []string{taskconfig.ParamPrefix + "name", gang.PortPrefix + "label"})
	configtest.Page{Name: "template.md", Package: "plugins/settings", Parts: map[string]string{
		"task":           taskList(t),
		"overrides":      configtest.Wrap(configtest.Names(gang.OverrideNames) + "."),
		"metaLane":       nomad.MetaLane,
		"metaEstimate":   nomad.MetaEstimate,
		"metaMaxGPUs":    nomad.MetaMaxGPUs,
		"metaCPU":        nomad.MetaCPUPerGPU,
		"metaMemory":     nomad.MetaMemoryPerGPU,
		"metaNodeMemory": nomad.MetaNodeMemoryPercent,
		"variables":      configtest.List(t, variables),
		"runVariables":   configtest.Wrap(configtest.Names(runVariables) + "."),
		"common":         settingList(t, common),
		"driver":         settingList(t, Driver),
		"device":         settingList(t, Device),
		"autoscaler":     autoscalerList(t),
	}}.Check(t, *update)
}

func taskList(t *testing.T) string {
	kinds := map[taskconfig.Kind]string{taskconfig.KindString: "string", taskconfig.KindList: "list", taskconfig.KindVariables: "block"}
	var entries []configtest.Entry
	for _, a := range taskconfig.Attributes {
		e := configtest.Entry{Name: a.Name, Facts: []string{kinds[a.Kind], defaultFact(a.Implied)}, Doc: a.Doc}
		if a.Default != "" {
			e.Facts[1] = defaultFact(strconv.Quote(a.Default))
		}
		if a.Required {
			e.Facts[1] = "required"
			entries = slices.Insert(entries, 0, e)
		} else {
			entries = append(entries, e)
		}
	}
	return configtest.List(t, entries)
}

func settingList(t *testing.T, settings []Setting) string {
	var entries []configtest.Entry
	for _, s := range settings {
		fact := defaultFact(s.Implied)
		if s.Default != nil {
			fact = "default `" + s.literal() + "`"
		}
		entries = append(entries, configtest.Entry{Name: s.Name, Facts: []string{strings.Replace(s.Type, stringList, "list", 1), fact}, Doc: s.Doc})
	}
	return configtest.List(t, entries)
}

// autoscalerList returns the reference entries of the Autoscaler plugin. It compares them with the keys that the
// plugin reads, because the Autoscaler has no schemas.
func autoscalerList(t *testing.T) string {
	entries := []configtest.Entry{
		{Name: "address", Facts: []string{"required"}, Doc: "The URLs of gangd's agents, separated by commas. If one fails, the plugin tries the next."},
		{Name: "ca_cert", Facts: []string{"default: the system's roots"}, Doc: "The file of the CA that verifies the agents."},
		{Name: "guard_socket", Facts: []string{"required"}, Doc: "A Unix socket, in a directory with mode 0700, for each target's `nomad_address`, as `unix://PATH`. It forwards to Nomad, " +
			"but [prevents the removal](../operate/autoscaling.md#the-upload-guard) of nodes with files to upload."},
		{Name: "timeout", Facts: []string{defaultFact(`"5s"`)}, Doc: "The time limit for each agent."},
		{Name: "tls_server_name", Facts: []string{"default: the host of the URL"}, Doc: "The name to expect in the agents' certificates."},
		{Name: "token", Doc: "A gangd token, for which the role `viewer` is sufficient. It excludes `token_file`."},
		{Name: "token_file", Doc: "A file with mode 0600 that holds the token. It is read for each query."},
	}
	src, err := os.ReadFile("../autoscaler/agents.go")
	if err != nil {
		t.Fatal(err)
	}
	var keys []string
	for _, m := range regexp.MustCompile(`"(\w+)"`).FindAllStringSubmatch(regexp.MustCompile(`var configKeys = .*`).FindString(string(src)), -1) {
		keys = append(keys, m[1])
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	if !slices.EqualFunc(keys, entries, func(key string, e configtest.Entry) bool { return key == e.Name }) {
		t.Errorf("describe exactly these settings of the autoscaler plugin: %v", keys)
	}
	return configtest.List(t, entries)
}

func defaultFact(value string) string {
	switch {
	case value == "":
		return ""
	case value[0] == '"':
		return "default `" + value + "`"
	}
	return "default: " + value
}

func TestTaskConfig_WritingAnImpliedValueChangesNothing(t *testing.T) {
	want, _ := taskconfig.Parse(map[string]any{"command": "train"})
	for _, a := range taskconfig.Attributes {
		if value, err := strconv.Unquote(a.Implied); err == nil && a.Implied[0] == '"' {
			if got, problems := taskconfig.Parse(map[string]any{"command": "train", a.Name: value}); len(problems) > 0 || !reflect.DeepEqual(got, want) {
				t.Errorf("%s = %s is not the default: %v", a.Name, a.Implied, problems)
			}
		}
	}
}
