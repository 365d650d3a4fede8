package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestTrace(t *testing.T) {
	baseArgs := []string{"trace", "-cluster", "testdata/trace-cluster.hcl", "-column", "gpus=num_gpu"}
	withArgs := func(args ...string) []string { return append(baseArgs[:len(baseArgs):len(baseArgs)], args...) }
	text, err := os.ReadFile("testdata/trace.csv")
	if err != nil {
		t.Fatal(err)
	}
	for name, s := range map[string]session{
		"trace":            {args: withArgs("-tier", "interactive:max-gpus=1,max-estimate=10m", "-check", "testdata/trace.csv")},
		"trace-compare":    {args: withArgs("-compare", "-estimates", "class-median", "-checkpoint-every", "30s", "testdata/trace.csv")},
		"trace-json":       {args: withArgs("-json", "-policy", "easy", "-"), stdin: string(text)},
		"trace-failures":   {args: withArgs("-check", "-node-mtbf", "10m", "-gpu-mtbf", "2h", "-slow-mtbf", "1h", "-repair", "5m", "-seed", "3", "testdata/trace.csv")},
		"trace-service":    {args: []string{"trace", "-check", "-cluster", "testdata/trace-service.hcl", "testdata/trace-service.csv"}},
		"trace-unreadable": {args: []string{"trace", "-cluster", "testdata/trace-cluster.hcl", "testdata/wrong-trace.csv"}},
		"trace-no-file":    {args: withArgs("testdata/none.csv")},
		"trace-no-cluster": {args: []string{"trace", "-cluster", "testdata/wrong-scenario.hcl", "testdata/trace.csv"}},
		"trace-rule":       {args: withArgs("-tier", "gold", "testdata/trace.csv")},
		"trace-usage":      {args: []string{"trace", "testdata/trace.csv"}},
		"trace-help":       {args: []string{"trace", "-h"}},
		"sim-compare":      {args: []string{"sim", "-compare", "testdata/scenario.hcl"}},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, errOut := runCLI(t.Context(), s)
			commandtest.CompareGolden(t, name, transcript(session{args: s.args, address: "no agent"}, code, out, errOut))
		})
	}
}

func TestTrace_RejectsInvalidOptions(t *testing.T) {
	for option, value := range map[string]string{
		"-estimates": "true", "-policy": "best", "-until": "-1s", "-gpu-mtbf": "-1h", "-repair": "-1h", "-slow-factor": "0", "-tier": "a:b", "-column": "gpus",
		"-decimal": "dot", "-date-order": "ymd", "-head": "-1", "-max-jobs": "-1",
		"-export": "slurm", "-cluster": "", "-checkpoint-every": "-5m", "-checkpoint-cost": "-1s", "-checkpoint-restore": "-1s",
	} {
		args := []string{"trace", "-cluster", "testdata/trace-cluster.hcl", "-column", "gpus=num_gpu", option, value, "testdata/trace.csv"}
		code, out, errOut := runCLI(t.Context(), session{args: args})
		problem, _, _ := strings.Cut(errOut, "\n") // only the first line, because the help below it names all options
		if code != exit.Usage || out != "" || !strings.Contains(problem, strings.TrimPrefix(option, "-")) {
			t.Errorf("%s %s: exit %d, %s%s", option, value, code, out, errOut)
		}
	}
}

func TestTrace_ExportsArmadaFiles(t *testing.T) {
	dir := t.TempDir()
	args := []string{"trace", "-cluster", "testdata/trace-cluster.hcl", "-column", "gpus=num_gpu", "-export", "armada", "-export-dir", dir, "testdata/trace.csv"}
	code, out, errOut := runCLI(t.Context(), session{args: args})
	files, err := filepath.Glob(filepath.Join(dir, "*.yaml"))
	if code != exit.OK || err != nil || len(files) != 3 || strings.Count(out, dir) != 3 {
		t.Errorf("exit %d, %v: %s%s", code, files, out, errOut)
	}
	args[8] = filepath.Join(dir, "none")
	if code, _, errOut := runCLI(t.Context(), session{args: args}); code != exit.Refused || !strings.Contains(errOut, args[8]) {
		t.Errorf("export to a missing directory: exit %d, %s", code, errOut)
	}
}

func TestSimulation_WritesHTMLCharts(t *testing.T) {
	dir := t.TempDir()
	for name, args := range map[string][]string{
		"sim":     {"sim", "testdata/scenario.hcl"},
		"trace":   {"trace", "-cluster", "testdata/trace-cluster.hcl", "-column", "gpus=num_gpu", "testdata/trace.csv"},
		"compare": {"sim", "-compare", "-policy", "easy", "testdata/scenario.hcl"},
	} {
		file := filepath.Join(dir, name+".html")
		code, _, errOut := runCLI(t.Context(), session{args: append(args, "-html", file)})
		page, err := os.ReadFile(file)
		if code != exit.OK || err != nil || !strings.Contains(string(page), "<svg") || strings.Contains(string(page), "side by side") != (name == "compare") {
			t.Errorf("%s: exit %d, %s, %v, %d bytes", name, code, errOut, err, len(page))
		}
		if code, _, errOut := runCLI(t.Context(), session{args: append(args, "-html", filepath.Join(dir, "none", "x"))}); code != exit.Refused || !strings.Contains(errOut, "none") {
			t.Errorf("%s with -html in a missing directory: exit %d, %s", name, code, errOut)
		}
	}
}

// A trace is valid even if it has no jobs, or none that can run. Only the former gets a warning.
func TestTrace_AcceptsNoRunnableJobs(t *testing.T) {
	for _, jobs := range []string{"", "0,64,10,lab\n"} {
		file := filepath.Join(t.TempDir(), "page.html")
		code, out, errOut := runCLI(t.Context(), session{
			args: []string{"trace", "-cluster", "testdata/trace-cluster.hcl", "-compare", "-estimates", "exact", "-html", file, "-"}, stdin: "submit_s,gpus,duration_s,tenant\n" + jobs,
		})
		if warned := strings.HasPrefix(errOut, "Warning: the trace has no jobs"); code != exit.OK || warned != (jobs == "") || !warned && errOut != "" {
			t.Errorf("%q: exit %d, %s%s", jobs, code, out, errOut)
		}
	}
}
