package trace

import (
	"slices"
	"strings"
	"testing"
)

func TestRead_Warnings(t *testing.T) {
	const durations, intervals = "tenant,submit_s,gpus,duration_s\na,0,1,100\n", "user,submit,gpus,start,end\na,0,1,100,200\n"
	for name, c := range map[string]struct{ text, want string }{
		"complete":              {durations, ""},
		"fraction":              {durations + "a,0,0.25,400\n", "fractional GPUs adds 150.0%"},
		"percent":               {"user,start_time,end_time,plan_gpu\na,0,10,50\n", "adds 100.0%"},
		"thousandths":           {"user,num_gpu,gpu_milli,submit,duration\na,1,500,0,10\na,2,1000,0,10\n", "adds 20.0%"},
		"no end":                {intervals + "a,0,6,150,\n", "unfinished jobs (1) hold up to 75%"},
		"no duration":           {durations + "a,50,1,\na,50,1,NaN\n", "unfinished jobs (2) hold up to 50%"},
		"barely started":        {intervals + "a,0,1,199,\n", ""},
		"never started":         {intervals + "a,0,8,,\n", ""},
		"ended when it started": {intervals + "a,0,8,5,5\n", ""},
		"zero duration":         {durations + "a,0,8,0\n", ""},
		"no tenant":             {"submit_s,gpus,duration_s\n0,1,1\n0,1,1\n", "-column tenant=TITLE."},
		"single job":            {"start_time,end_time,plan_gpu\n0,10,100\n", "no tenant column"},
		"empty tenants":         {"submit_s,gpus,duration_s,tenant\n0,1,1,\n", "tenant column is empty"},
		"some tenants":          {durations + ",0,1,1\n", ""},
		"unmapped tenant":       {"submit_s,gpus,duration_s,user,VC\n0,1,1,a,b\n0,1,1,a,c\n", "-column tenant=vc."},
		"running in sacct": {"Account|Submit|Start|End|AllocTRES\n" +
			"a|2024-03-01T09:00:00|2024-03-01T09:00:00|Unknown|gres/gpu=2\n" +
			"a|2024-03-01T09:00:00|2024-03-01T10:00:00|2024-03-01T11:00:00|gres/gpu=1\n", "up to 80%"},
	} {
		got, err := Read("t", strings.NewReader(c.text), Options{})
		warnings := slices.DeleteFunc(got.Notes, func(note string) bool { return !strings.HasPrefix(note, "Warning:") })
		if err != nil || len(warnings) != min(len(c.want), 1) || !strings.Contains(strings.Join(warnings, ""), c.want) {
			t.Errorf("%s: got %q, %v; want %q", name, warnings, err, c.want)
		}
	}
}
