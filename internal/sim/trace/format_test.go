package trace

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return b.String()
}

// formats holds made-up rows in real layouts. jobs is the expected result of describeJobs, which writes each job as
// "arrival GPUs duration estimate tenant;". note is part of an expected note.
var formats = map[string]struct{ text, jobs, note string }{
	"sacct": {"JobID|JobName|Account|Submit|Elapsed|Timelimit|AllocTRES|\n" +
		"7_1|a \"b\"|lab|2024-03-01T09:00:00|1-00:30:00|2-00:00:00|cpu=8,gres/gpu:a100=4,gres/gpu=4,gres/gpumem=9G|\n" +
		"7_1.0|x|lab|2024-03-01T09:00:00|01:00:00||gres/gpu=4|\n" +
		"8|y|film|2024-03-01T09:00:10|05:00|UNLIMITED|gres/gpu:a=1,gres/gpu:b=2|\n",
		"0 4 88200 172800 lab;10 3 300 0 film;", "Skipped 1 row: step of another job (line 3)."},
	"sacct raw": {"Submit|ElapsedRaw|TimelimitRaw|AllocGRES\n1730000000|50|2|gpu:v100:2\n", "0 2 50 120 ;", "estimate=TimelimitRaw"},
	"swf": {gzipped("; Note: \"x\"\n 1 5 0 60 -1 -1 -1 8 90 -1 1 3 1 -1 1 -1 -1 -1\n; a \"comment\n" +
		"1 5 0 30 8 -1 -1 8 90 -1 2 3 1 -1 1 -1 -1 -1\n2\t9 0 -1 8 -1 -1 8 -1 -1 5 3 1 -1 1 -1 -1 -1\n"),
		"0 8 60 90 3;", "no run time (line 5)"},
	"helios": {"job_id,user,vc,gpu_num,cpu_num,submit_time,start_time,end_time,duration\n" +
		"1,u1,vcA,4,16,2020-06-01 10:00:00,2020-06-01 10:00:05,2020-06-01 10:01:05,60\n",
		"0 4 60 0 vcA;", "Unused columns: job_id, user, cpu_num."},
	"acme": {"user,gpu_num,submit_time,start_time,end_time,duration\n" +
		"u1,64,2023-05-01 18:00:00+08:00,2023-05-01 10:00:10+00:00,2023-05-01 10:00:30+00:00,30\n",
		"0 64 20 0 u1;", "queue time removed"},
	"alibaba 2020": {"job_name,inst_num,start_time,end_time,plan_gpu\na,4.0,100.0,160.0,200.0\nb,1.0,110.0,120.0,25.0\nc,1.0,120.0,,100.0\n",
		"0 8 60 0 ;10 1 10 0 ;", "Adjusted 1 row: fraction of a GPU"},
	"alibaba 2023": {"name,num_gpu,creation_time,deletion_time,scheduled_time\na,1,100,200,120\nb,1,100,200,\nc,1,100,200,\n",
		"0 1 80 0 ;", "Skipped 2 rows: no run time (first on line 3)."},
	"alibaba spot": {"organization,gpu_request,worker_num,submit_time,duration\n13,8.0,2,5.0,60.0\n13,8.0,999,5.0,60.0\n",
		"0 16 60 0 13;", "more GPUs than a gang can have"},
	"summed times": {"name,submit,gpus,duration\ntotal,0,8,60\nsum,5,1,30\nTotal,5,9,90\n", "0 8 60 0 ;5 1 30 0 ;", "total or repeated header (line 4)"},
	"german spreadsheet": {"sep=;\r\nM\xe4rz;;\r\n\r\nSubmit;GPUs;\"Duration\n(s)\"\r\n01.03.2024 09:00;8;3.600\r\n02.03.2024 09:00;1;1,5\r\n;;\r\nTotal;9;3.601,5\r\n",
		"0 8 3600 0 ;86400 1 1.5 0 ;", "total or repeated header (line 9)"},
	"us spreadsheet": {"Start,End,GPUs\n3/12/24 11:00 PM,3/13/24 12:30 AM,2\n", "0 2 5400 0 ;", "submit_s=Start"},
	"milliseconds":   {"submit_s,gpus,duration_s,user\n1730000001500,1,1h30m,a\n1730000000000,1,1.250,b\n", "0 1 1.25 0 ;1.5 1 5400 0 ;", "Unused columns: user."},
	"day numbers":    {"submit_s,gpus,duration_s\n45352.25,1,1\n45352.5,1,1\n", "0 1 1 0 ;0.25 1 1 0 ;", "Warning: times are read as seconds"},
	"units":          {"submit_s,gpus,duration_s,tenant\ns,,s,\n5 s,８,60 s,ｌａｂ\n", "0 8 60 0 lab;", "header (line 2)"},
	"short row":      {"submit_s,gpus,duration_s,tenant\n1,2,3\n", "0 2 3 0 ;", "fewer fields than the header"},
}

func describeJobs(jobs []Job) (s string) {
	for _, j := range jobs {
		s += fmt.Sprintf("%g %d %g %g %s;", j.At.Seconds(), j.GPUs, j.Duration.Seconds(), j.Estimate.Seconds(), j.Tenant)
	}
	return s
}

func TestRead_DetectsFormats(t *testing.T) {
	for name, c := range formats {
		got, err := Read("t", strings.NewReader(c.text), Options{})
		if err != nil || describeJobs(got.Jobs) != c.jobs || !strings.Contains(strings.Join(got.Notes, "\n"), c.note) {
			t.Errorf("%s: got %q, %q, %v; want %q, %q", name, describeJobs(got.Jobs), got.Notes, err, c.jobs, c.note)
		}
	}
}

func TestRead_AmbiguousValuesNeedALocale(t *testing.T) {
	const text = "submit_s;gpus;duration_s\n01/02/2024;1;1,500\n01/03/2024;1;1\n"
	for locale, want := range map[Locale]string{
		{}:                                   `t:2:1: submit_s = "01/02/2024": is ambiguous: set -date-order to dmy or mdy`,
		{DateOrder: "mdy"}:                   `t:2:14: duration_s = "1,500": is ambiguous: set -decimal to point or comma`,
		{DateOrder: "mdy", Decimal: "point"}: "0 1 1500 0 ;86400 1 1 0 ;",
		{DateOrder: "dmy", Decimal: "comma"}: "0 1 1.5 0 ;2.5056e+06 1 1 0 ;",
	} {
		got, err := Read("t", strings.NewReader(text), Options{Locale: locale})
		if describeJobs(got.Jobs) != want && fmt.Sprint(err) != want {
			t.Errorf("%+v: got %q, %v; want %s", locale, describeJobs(got.Jobs), err, want)
		}
	}
}

func TestToLabel_KeepsNamesDistinct(t *testing.T) {
	seen := make(map[string]bool)
	for _, text := range []string{"a b", "a-b", "a@b", "研究", "映画", strings.Repeat("a", 99), strings.Repeat("a", 100)} {
		name := toLabel(text)
		rule, err := ParseTierRule("x:tenant=" + text)
		if seen[name] || !gang.IsLabel(name) || err != nil || rule.Tenant != name {
			t.Errorf("toLabel(%q) = %q, and a tier rule has %q (error %v); want the same valid, unique name", text, name, rule.Tenant, err)
		}
		seen[name] = true
	}
}

func TestRead_RefusesOversizedRecordsEarly(t *testing.T) {
	const header = "submit_s,gpus,duration_s\n"
	for start, unit := range map[string]string{"": ",", header: ",", header + `"`: "a\n"} {
		in := strings.NewReader(start + strings.Repeat(unit, 4<<20))
		if _, err := Read("t", in, Options{}); err == nil || in.Size()-int64(in.Len()) > 1<<20 {
			t.Errorf("%q: got error %v with %d of %d bytes unread, want an error within the first MiB", start, err, in.Len(), in.Size())
		}
	}
}

func TestRead_AppliesHeadAndMaxJobs(t *testing.T) {
	text := "submit_s,gpus,duration_s\n" + strings.Repeat("1,1,1\n", 3)
	if got, err := Read("t", strings.NewReader(text), Options{Head: 2, MaxJobs: 2}); err != nil || len(got.Jobs) != 2 {
		t.Errorf("Read with Head = %+v, %v; want 2 jobs", got, err)
	}
	if _, err := Read("t", strings.NewReader(text), Options{MaxJobs: 2}); !strings.Contains(fmt.Sprint(err), "-max-jobs") {
		t.Errorf("Read returned %v, want an error that mentions -max-jobs", err)
	}
}
