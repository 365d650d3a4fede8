package trace

import (
	"fmt"
	"strings"
	"testing"
)

// readSacct returns the jobs and notes, or the error. @ stands for a submission time and a run time.
func readSacct(text string, titles map[string]string) string {
	got, err := Read("t", strings.NewReader(strings.ReplaceAll(text, "@", "2024-03-01T09:00:00|00:01:00")), Options{Titles: titles})
	if err != nil {
		return err.Error()
	}
	return describeJobs(got.Jobs) + " " + strings.Join(got.Notes, " ")
}

func TestRead_SlurmGPUCounts(t *testing.T) {
	for _, c := range []struct {
		titles, cells string
		want          int
	}{
		{"ReqGRES|NNodes", "gpu:8|4", 32},
		{"ReqGRES|AllocNodes", "gpu:v100:2,mic:1|4", 8},
		{"ReqGRES|ReqNodes", "gpu|2-4", 2},
		{"ReqGRES|NNodes", "gpu:v100|1K", 1024},
		{"ReqGRES|NNodes", "PER_NODE:gpu:8|4", 32},
		{"ReqGRES|NNodes", "PER_JOB:gpu:8|4", 8},
		{"AllocGRES|NNodes", "gpu:32|4", 32},
		{"AllocGRES|NNodes", "7696487:32|4", 32},
		{"AllocGRES|NNodes", "gpu:a:2(IDX:0,2),gpu:b:1|1", 3},
		{"ReqGRES|AllocGRES|NNodes", "gpu:8|gpu:32|4", 32},
		{"ReqTRES|NNodes", "gres/gpu=32,node=4|4", 32},
		{"AllocTRES|NNodes", "gres/gpu=32,node=4|4", 32},
	} {
		if got := readSacct("Submit|Elapsed|"+c.titles+"\n@|"+c.cells, nil); !strings.HasPrefix(got, fmt.Sprintf("0 %d 60 0 ;", c.want)) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestRead_ReqGRES(t *testing.T) {
	mapped := map[string]string{ColumnSubmit: "Submit", ColumnDuration: "Elapsed", ColumnGPUs: "ReqGRES"}
	for text, want := range map[string]string{
		"Submit|Elapsed|ReqGRES|NNodes\n@|gpu:8|4\n":          "0 32 60 0 ; ReqGRES is read as GPUs per node.",
		"Submit|Elapsed|ReqGRES\n@|gpu:8\n":                   "Warning: ReqGRES is read as the job's total",
		"Submit|Elapsed|ReqGRES|NNodes\n@|gpu:8|\n":           "Adjusted 1 row: no node count",
		"Submit|Elapsed|ReqGRES|NNodes\n@|PER_TASK:gpu:1|4\n": "Skipped 1 row: GPUs requested per task",
		"Submit|Elapsed|ReqGRES|NNodes\n\n@|gpu:8|x\n":        `t:3:36: NNodes = "x"`,
	} {
		if got := readSacct(text, mapped); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestRead_ReqGRESTotals(t *testing.T) {
	if got := readSacct("Submit|Elapsed|ReqGRES|NNodes\n@|gpu:32|4\n", map[string]string{ColumnWorkers: "none"}); !strings.HasPrefix(got, "0 32 60 0 ; Columns: submit_s=Submit, gpus=ReqGRES, duration_s=Elapsed. Unused columns: NNodes.") {
		t.Errorf("got %s, want 32 GPUs with NNodes unused", got)
	}
}

func TestRead_SacctFreeText(t *testing.T) {
	texts := []string{"a", `"a`, `a"`, `"a" b`, `"a"`, `"`, "a|b", "|", "a|1|2", `"a|b"`, `"a|b`, "#a"}
	for titles, row := range map[string]string{
		"JobID|JobName|Account|Submit|Elapsed|AllocTRES|Comment":      "7|%s|lab|@|gres/gpu=2|%s",
		"JobName|Account|Submit|Elapsed|Constraints|JobID|AllocTRES|": "%s|lab|@|%s|7|gres/gpu=2|",
		"JobID|JobName|State|Comment|Account|Submit|Elapsed|ReqTRES":  "7|%s|FAILED|%s|lab|@|gres/gpu=2",
	} {
		for _, first := range texts {
			for _, second := range texts {
				line := fmt.Sprintf(row+"\n", first, second)
				if got := readSacct(titles+"\n"+line+line, nil); !strings.HasPrefix(got, "0 2 60 0 lab;0 2 60 0 lab; ") {
					t.Errorf("%q: got %s, want two 2-GPU jobs of tenant lab", line, got)
				}
			}
		}
	}
}

func TestRead_SacctRowShapes(t *testing.T) {
	const titles = "JobName|Account|Comment|Submit|Elapsed|AllocTRES\n"
	for row, want := range map[string]string{
		`"a"|"lab"|""|@|"gres/gpu=2"`: "0 2 60 0 lab;",
		"a|lab||@|gres/gpu=2|":        "0 2 60 0 lab;",
		"a|lab|b\n\nc|@|gres/gpu=2":   "0 2 60 0 lab;",
		"a|b|lab||@|gres/gpu=2":       "Skipped 1 row: a | in free text makes the columns ambiguous",
	} {
		if got := readSacct(titles+row, nil); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", row, got, want)
		}
	}
}

func TestRead_SacctWithoutHeader(t *testing.T) {
	for _, text := range []string{
		"7|lab|@|cpu=8,gres/gpu=2\n7.0|lab|@|cpu=8\n", "7_1|gpu|team|@|\n", "@|gpu:8|4\n",
		"7            train        gpu        lab          8  COMPLETED      0:0\n",
	} {
		if got := readSacct(text, nil); !strings.HasPrefix(got, "t:1: this looks like sacct output without its header: omit -n") {
			t.Errorf("%q: got %s, want the error about a missing sacct header", text, got)
		}
	}
}
