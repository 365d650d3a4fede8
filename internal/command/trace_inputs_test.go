package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

func traceInput(t *testing.T, file string) (report, notes string) {
	t.Helper()
	code, out, errOut := runCLI(t.Context(), session{args: []string{"trace", "-cluster", "testdata/inputs/cluster.hcl", "testdata/inputs/" + file}})
	if code != exit.OK {
		t.Errorf("%s: exit %d: %s", file, code, errOut)
	}
	return out, errOut
}

func TestTrace_InputVariantsGiveTheSameReport(t *testing.T) {
	want, wantNotes := traceInput(t, "trace.csv")
	for file, note := range map[string]string{
		"trace-capital-titles.csv": "", "trace-late-start.csv": "", "trace-cr.csv": "", "trace-dates.csv": "", "trace-unix-time.csv": "",
		"trace-gpus-point.csv": "", "trace-empty-row.csv": "", "trace-semicolons.csv": "", "trace-tabs.tsv": "",
		"trace-email-tenant.csv":  `Renamed: "ann@lab.example" to ann-lab.example-`,
		"trace-cpu-job.csv":       "Skipped 1 row: no GPUs (line 7).",
		"trace-zero-duration.csv": "Skipped 1 row: no run time (line 7).",
	} {
		if got, notes := traceInput(t, file); got != want || !strings.Contains(notes, note) || note == "" && notes != wantNotes {
			t.Errorf("%s: got\n%s%swant\n%s\n%s", file, notes, got, note, want)
		}
	}
}

func TestTrace_PrintsNotesAboutTheInput(t *testing.T) {
	for file, want := range map[string]string{
		"sacct.txt": "Read 2 jobs.", "jobs.swf": "Read 2 jobs.", "trace-model-case.csv": `separate models: "Wan" and "wan"`,
		"trace.csv": "no known load time, so waits and GPU time are too low: hunyuan.",
	} {
		if _, notes := traceInput(t, file); !strings.Contains(notes, want) {
			t.Errorf("%s: got %q, want %q", file, notes, want)
		}
	}
}
