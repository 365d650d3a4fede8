package runfile

import (
	"flag"
	"io"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

var environment = map[string]string{"HF_TOKEN": "hf_secret", "MODE": "fast", PasswordVariable: "pw_secret"}

// generate returns the file for a command line without a project.
func generate(args ...string) (File, error) {
	flags := flag.NewFlagSet("run", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	o := NewOptions(flags, func(name string) string { return environment[name] })
	if err := flags.Parse(append([]string{"-project="}, args...)); err != nil {
		return File{}, err
	}
	if err := o.Check(flags.Args()); err != nil {
		return File{}, err
	}
	return o.Draft(flags.Args()).File(), nil
}

func parseSpec(t rapid.TB, f File) gang.Spec {
	t.Helper()
	literal, err := config.ExpandVariables("run.hcl", f.Source, config.VariableInputs{Assignments: f.Assignments})
	if err != nil {
		t.Fatalf("%v in:\n%s", err, f.Source)
	}
	specs, err := config.ParseGangs("run.hcl", literal)
	if err != nil {
		t.Fatalf("%v in:\n%s", err, f.Source)
	}
	return specs[0]
}

func TestFile_EqualsAWrittenGangFile(t *testing.T) {
	const options = "-gpus 16 -nodes 2 -gpu H100 -gpu-memory 80GB -tier background -tenant acme -memory 64GiB -cpu 9000 -max-run 7d " +
		"-estimate 2d -array 0-3 -image r.example/a:1 -image-auth ci -env A=b=c -env MODE -secret-env HF_TOKEN -label team=x " +
		"-volume data:/data -volume scratch:/s:rw -after prep-3o0im9bc -infra-retries 0 -work-dir /app -checkpoint -- python src/Fine_Tune.py -x"
	const written = `gang "fine-tune" {
		template       = "jobspec"
		gpus           = 16
		gpus_per_node  = 8
		gpu            = "H100"
		gpu_memory     = "80GB"
		tier           = "background"
		tenant         = "acme"
		memory         = "64GiB"
		cpu            = 9000
		max_run        = "7d"
		estimate       = "2d"
		array          = "0-3"
		image          = "r.example/a:1"
		image_auth     = { username = "ci", password = "pw_secret" }
		env            = { A = "b=c", MODE = "fast" }
		secret_env     = { HF_TOKEN = "hf_secret" }
		labels         = { team = "x" }
		volumes        = [{ source = "data", destination = "/data", read_only = true }, { source = "scratch", destination = "/s" }]
		after          = ["prep-3o0im9bc"]
		infra_retries  = 0
		retry_program  = false
		work_dir       = "/app"
		processes      = "node"
		spawns_workers = true
		command        = "python"
		args           = ["src/Fine_Tune.py", "-x"]
		checkpoint {}
	}`
	f, err := generate(strings.Fields(options)...)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := parseSpec(t, f), parseSpec(t, File{Source: []byte(written)}); !reflect.DeepEqual(got, want) {
		t.Errorf("the generated file differs:\n%s", f.Source)
	}
	if strings.Contains(string(f.Source), "_secret") {
		t.Errorf("the file shows a secret:\n%s", f.Source)
	}
}

func TestFile_Shape(t *testing.T) {
	for options, want := range map[string][2]int{
		"":                           {1, 0},
		"-gpus 16":                   {16, 0},
		"-nodes 2":                   {2, 1},
		"-gpus-per-node 4":           {4, 4},
		"-nodes 3 -gpus-per-node 4":  {12, 4},
		"-gpus 8 -gpus-per-node 2":   {8, 2},
		"-gpus 8 -nodes dgx-1,dgx-2": {8, 0},
	} {
		f, err := generate(strings.Fields(options + " true")...)
		if err != nil {
			t.Fatal(err)
		}
		if s := parseSpec(t, f); [2]int{s.GPUs, s.GPUsPerNode} != want {
			t.Errorf("%q gives %d GPUs, %d per node; want %v", options, s.GPUs, s.GPUsPerNode, want)
		}
	}
}

func TestCheck_Refusals(t *testing.T) {
	for args, want := range map[string]string{
		"-gpus 0 true":                             "at least 1",
		"-gpus 2 -processes gpu torchrun a.py":     "separate copy",
		"-nodes 2 torchrun --standalone a.py":      "omit --standalone",
		"-gpus 2":                                  "takes a command",
		"-gpus 3 -nodes 2 true":                    "cannot be divided",
		"-gpus 8 -nodes 2 -gpus-per-node 2 true":   "omit one",
		"-t -array 0-1 sh":                         "-array",
		"-t -processes gpu sh":                     "-processes",
		"-env UNSET true":                          "UNSET is not set",
		"-secret-env UNSET true":                   "UNSET is not set",
		"-secret-env HF_TOKEN=typed_by_error true": "only a variable's name",
		"-volume /data true":                       "SOURCE:DESTINATION",
		"cat caf\xe9":                              "not normalized UTF-8",
		"cat cafe\u0301":                           "not normalized UTF-8",
	} {
		_, err := generate(strings.Fields(args)...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "typed_by_error") {
			t.Errorf("%q: got %v, want %q", args, err, want)
		}
	}
}

// An argument must survive being written to HCL, parsed again, and expanded as a keeper expands it.
func TestFile_ArgumentsArriveUnchanged(t *testing.T) {
	pieces := rapid.SampledFrom([]string{
		"$", "{", "}", "%", "${", "%{", `"`, "'", `\`, " ", "\n", "\r", "\t", "\x1b", "~", "é", "海", "#", "1",
		"RANK", "${RANK}", "${gangd.RANK}", "${gangd.dollar}", "${GANGD_PARAM_x}", "${var.x}",
	})
	argument := rapid.Map(rapid.SliceOfN(pieces, 0, 6), func(parts []string) string { return strings.Join(parts, "") })
	rapid.Check(t, func(t *rapid.T) {
		args := rapid.SliceOfN(argument, 1, 4).Draw(t, "args")
		f, err := generate(append([]string{"--", "echo"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		overrides := parseSpec(t, f).Overrides
		var got []string
		for _, arg := range overrides.Args {
			marked := taskconfig.DeferRunVariables(arg, nil)
			if overrides.Literal {
				marked = taskconfig.QuoteRunVariables(arg)
			}
			expanded, err := taskconfig.ExpandRunVariables(marked, map[string]string{"RANK": "0"})
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, expanded)
		}
		if !slices.Equal(got, args) {
			t.Fatalf("got %q from:\n%s", got, f.Source)
		}
	})
}
