package attrs_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/attrs"
	"github.com/gangd/gangd/internal/handle"
	"github.com/gangd/gangd/internal/jobspec"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

var upload = "sha256:" + strings.Repeat("0", 64)

var commit = strings.Repeat("0", 40)

// samples has an entry for each attribute. value is its JSON value, and meta is the same value as a meta key has it.
// stored is the part of the stored specification that both must produce. If meta is empty, the meta key must be
// refused.
var samples = map[string]struct{ value, meta, stored string }{
	"retry_program":     {`false`, "false", `"no_program_retry":true`},
	"expand_variables":  {`false`, "", `"literal":true`},
	"spawns_workers":    {`true`, "true", `"spawns_workers":true`},
	"end_with_member_0": {`true`, "true", `"end_with_member_0":true`},
	"members_per_node":  {`1`, "1", `"members_per_node":1`},

	"after":          {`["a-3o0im9bc", "b-3o0im9bc"]`, "a-3o0im9bc, b-3o0im9bc", `"after":[{"gang":"a-3o0im9bc"},{"gang":"b-3o0im9bc"}]`},
	"after_any":      {`["a-3o0im9bc"]`, "a-3o0im9bc", `{"gang":"a-3o0im9bc","any_outcome":true}`},
	"args":           {`[1]`, "", `"args":["1"]`},
	"array":          {`"1,3%2"`, "1,3%2", `"array":"1,3%2"`},
	"checkpoint":     {`{}`, "true", `"checkpoint":{}`},
	"command":        {`"sh"`, "", `"command":"sh"`},
	"constraints":    {`[{"attribute": "${meta.rack}", "value": "r1"}]`, "", `"constraints":[{"attribute":"${meta.rack}"`},
	"cores":          {`2`, "", `"cores":2`},
	"cpu":            {`200`, "", `"cpu_mhz":200`},
	"elastic":        {`{"16": "1s", "8": "2s"}`, "16=1s, 8=2s", `"elastic":[{"gpus":8,"run_ns":2000000000},{"gpus":16,"run_ns":1000000000}]`},
	"env":            {`{"A": true}`, "", `"env":{"A":"true"}`},
	"estimate":       {`"1s"`, "1s", `"estimate_ns":1000000000`},
	"files":          {`{"a.py": "` + upload + `"}`, "a.py", `"files":{"a.py":`},
	"finish_timeout": {`"1s"`, "1s", `"finish_ns":1000000000`},
	"gpu":            {`"H100"`, "H100", `"gpu":"H100"`},
	"gpu_memory":     {`"1GiB"`, "1GiB", `"gpu_memory_mib":1024`},
	"gpus":           {`4`, "", `"gpus":4`},
	"gpus_per_node":  {`2`, "", `"gpus_per_node":2`},
	"idle_timeout":   {`"1m"`, "1m", `"idle_timeout_ns":60000000000`},
	"image":          {`"debian"`, "", `"image":"debian"`},
	"image_auth":     {`{"username": "ci", "password": "p"}`, "", `{"username":"ci","password":"p"}`},
	"include":        {`[]`, ",", `"name":"a"`}, // never stored
	"infra_retries":  {`0`, "0", `"infra_retries":0`},
	"inputs":         {`{"v": "a-3o0im9bc.thumbnail"}`, "v=a-3o0im9bc.thumbnail", `{"gang":"a-3o0im9bc","input":"v","thumbnail":true}`},
	"jobspec":        {`{"user": "ann"}`, "", `"user":"ann"`},
	"labels":         {`{"a": "x y", "b": "c=d"}`, "a=x y,b=c=d", `"labels":{"a":"x y","b":"c=d"`},
	"lost_after":     {`"9s"`, "9s", `"lost_after_ns":9000000000`},
	"max_run":        {`"1d"`, "1d", `"max_run_ns":86400000000000`},
	"memory":         {`"1GiB"`, "", `"memory_mib":1024`},
	"memory_max":     {`"1GiB"`, "", `"memory_max_mib":1024`},
	"model":          {`"7"`, "7", `"model":"7"`},
	"name":           {`"b"`, "", `"name":"b"`},
	"nodes":          {`["n1"]`, "", `"nodes":["n1"]`},
	"params":         {`{"a": [1, 0.5, null]}`, "", `"params":{"a":[1,0.5,null]}`},
	"ports":          {`{"web": 0}`, "", `"ports":{"web":0}`},
	"preemptible":    {`false`, "false", `"pinned":true`},
	"processes":      {`"gpu"`, "gpu", `"processes":"gpu"`},
	"project":        {`["` + upload + `"]`, upload, `"project":[{`},
	"reuse":          {`"never"`, "never", `"reuse":"never"`},
	"secret_env":     {`{"KEY": "k"}`, "KEY", `"secret_env":{"KEY":"k"}`},
	"setup":          {`"make"`, "make", `"setup":"make"`},
	"source":         {`{"commit": "` + commit + `"}`, "", `"source":{"commit":"` + commit},
	"start_timeout":  {`"1s"`, "1s", `"start_ns":1000000000`},
	"step_timeout":   {`"1s"`, "1s", `"step_ns":1000000000`},
	"template":       {`"u"`, "u", `"template":"u"`},
	"tenant":         {`"acme"`, "acme", `"tenant":"acme"`},
	"tier":           {`"true"`, "true", `"tier":"true"`},
	"topology":       {`{"prefer": "leaf"}`, "", `"topology":{"prefer":"leaf"}`},
	"volumes":        {`[{"source": "d", "destination": "/d"}]`, "", `"volumes":[{"source":"d","destination":"/d"}]`},
	"work_dir":       {`"/app"`, "", `"work_dir":"/app"`},

	"checkpoint.cost":          {`"1s"`, "1s", `"cost_ns":1000000000`},
	"checkpoint.every":         {`"1s"`, "1s", `"every_ns":1000000000`},
	"checkpoint.keep":          {`"newest"`, "newest", `"keep":"newest"`},
	"checkpoint.marker":        {`"done"`, "done", `"marker":"done"`},
	"checkpoint.layout":        {`"merged"`, "merged", `"layout":"merged"`},
	"checkpoint.restore":       {`"1s"`, "1s", `"restore_ns":1000000000`},
	"checkpoint.resume_from":   {`"a-3o0im9bc"`, "a-3o0im9bc", `"resume_from":"a-3o0im9bc"`},
	"checkpoint.retain":        {`"0s"`, "0s", `"retain_ns":0`},
	"checkpoint.settle":        {`"1s"`, "1s", `"settle_ns":1000000000`},
	"checkpoint.signal":        {`"SIGHUP"`, "SIGHUP", `"signal":"SIGHUP"`},
	"checkpoint.stall_timeout": {`"1m"`, "1m", `"stall_timeout_ns":60000000000`},
	"checkpoint.stop_signal":   {`"none"`, "none", `"stop_signal":"none"`},
	"topology.prefer":          {`"leaf"`, "leaf", `"prefer":"leaf"`},
	"topology.require":         {`"leaf"`, "leaf", `"require":"leaf"`},
	"topology.segment":         {`1`, "1", `"segment":1`},
}

func TestTable_EveryReaderAgrees(t *testing.T) {
	table := attrs.ByName()
	for name, a := range attrs.ByName() {
		if a.Block != nil {
			for _, inner := range a.Block() {
				table[name+"."+inner.Name] = inner
			}
		}
	}
	if len(table) != len(samples) {
		t.Errorf("there are %d attributes and %d samples, want one sample for each", len(table), len(samples))
	}
	for path, a := range table {
		t.Run(path, func(t *testing.T) { checkReaders(t, path, a) })
	}
}

func checkReaders(t *testing.T, path string, a attrs.Attribute) {
	sample := samples[path]
	var value any
	if err := json.Unmarshal([]byte(sample.value), &value); err != nil {
		t.Fatalf("add a valid sample: %v", err)
	}
	name, inner, nested := strings.Cut(path, ".")
	if nested {
		value = map[string]any{inner: value}
	}
	expect := func(reader, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", reader, got, want)
		}
	}
	expect("HCL", fromHCL(name, value), sample.stored)
	expect("JSON", fromJSON(name, value), fromHCL(name, value))
	if got := fromMeta(strings.ReplaceAll(path, ".", "_"), sample.meta); sample.meta != "" {
		expect("meta", got, sample.stored)
	} else {
		expect("meta", got, "not supported, because")
	}

	inLane := slices.ContainsFunc(taskconfig.Attributes, func(a taskconfig.Attribute) bool { return a.Name == name })
	if inLane == slices.Contains(taskconfig.HandleAttributes, name) && name != "jobspec" {
		t.Error("the driver's schema must have the attribute exactly once")
	}
	if slices.Contains([]string{"array", "files", "include", "project", "name", "nodes", "tenant"}, name) {
		expect("handle", fromHandle(name, value, ""), "is not supported")
		return
	}
	expect("handle", fromHandle(name, value, ""), sample.stored)
	switch value.(type) {
	case map[string]any:
		expect("handle with a block", fromHandle(name, []any{value}, ""), sample.stored)
	case string, float64, bool:
		expect("handle with a variable", fromHandle(name, "${NOMAD_META_v}", fmt.Sprint(value)), sample.stored)
	}
	if a.Form == attrs.Pairs {
		expect("handle with pairs", fromHandle(name, "${NOMAD_META_v}", sample.meta), sample.stored)
	}
}

func TestPairs_Parse(t *testing.T) {
	for text, want := range map[string]any{
		"":               nil,
		" , ":            nil,
		"a=":             map[string]any{"a": ""},
		" a = 1 , b=2,":  map[string]any{"a": "1", "b": "2"},
		"a=1\r\nb=2\r\n": map[string]any{"a": "1", "b": "2"},
	} {
		if got, err := attrs.Pairs.Parse(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}

func TestPairs_InvalidOrEmptyInJobs(t *testing.T) {
	for text, want := range map[string]string{
		"8=1s,8=2s": `"8" is set twice`, "8=1s, 16": `"16" is not KEY=VALUE`, "=1s": "is not KEY=VALUE", "8=soon": "must be a duration",
		"": `"infra_retries":3,"overrides"`,
	} {
		for _, got := range []string{fromMeta("elastic", text), fromHandle("elastic", text, "")} {
			if !strings.Contains(got, want) {
				t.Errorf("%q: got %s, want %s", text, got, want)
			}
		}
	}
}

// describeResult returns the stored specification and the image's credentials as JSON. After an error, it returns the
// error's text without the quoted source.
func describeResult(specs []gang.Spec, err error) string {
	if err != nil {
		return fmt.Sprint(config.FieldErrors(err))
	}
	return string(gang.Encode([]any{specs[0], specs[0].Overrides.ImageAuth}))
}

func minimalGang(name string, value any) map[string]any {
	return map[string]any{"name": "a", "template": "t", "gpus": 8, "image": "python", name: value}
}

func fromJSON(name string, value any) string {
	return describeResult(config.ParseGangsJSON("test", gang.Encode(minimalGang(name, value))))
}

func fromHCL(name string, value any) string {
	body := minimalGang(name, value)
	header := fmt.Sprintf("gang %q", body["name"])
	delete(body, "name")
	return describeResult(config.ParseGangs("test", []byte(hclBlock(header, body))))
}

func hclBlock(header string, body map[string]any) string {
	text := header + " {\n"
	for name, value := range body {
		if attrs.ByName()[name].Block != nil {
			text += hclBlock(name, value.(map[string]any))
		} else {
			text += name + " = " + escapedJSON(value) + "\n"
		}
	}
	return text + "}\n"
}

// escapedJSON returns JSON in which neither HCL nor a handle interpolates a constraint's attribute.
func escapedJSON(value any) string {
	return strings.ReplaceAll(string(gang.Encode(value)), "${meta.", "$${meta.")
}

func fromMeta(name, text string) string {
	const job = `{"ID": "a", "Type": "batch", "Meta": {%q: %q}, "TaskGroups": [{"Name": "g", "Tasks": [{"Name": "t", "Driver": "exec",
		"Resources": {"Devices": [{"Name": "gpu", "Count": 8}]}, "Env": {"KEY": "k"}, "Config": {"command": "true"}}]}]}`
	g, err := jobspec.Translate(fmt.Appendf(nil, job, "gangd_"+name, text), jobspec.Options{})
	if err == nil {
		g.File, err = config.ResolveFiles("test", g.File, func(name, _ string) (map[string]string, error) { return map[string]string{name: upload}, nil })
	}
	if err != nil {
		return err.Error()
	}
	return describeResult(config.ParseGangsJSON("test", g.File))
}

func fromHandle(name string, value any, meta string) string {
	task := handle.Definition{Driver: "gang", Meta: map[string]string{"v": meta}}
	if err := json.Unmarshal([]byte(escapedJSON(minimalGang(name, value))), &task.Config); err != nil {
		return err.Error()
	}
	if name != "name" {
		delete(task.Config, "name")
	}
	request, err := handle.Job{ID: "a", Type: "batch", Tasks: []handle.Task{{Count: 1, Definition: task}}}.Request()
	if err != nil {
		return err.Error()
	}
	return describeResult(config.ParseGangsJSON("test", request))
}
