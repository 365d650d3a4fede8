package trace

import (
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestRead_ParsesCSVWithMappedTitles(t *testing.T) {
	const text = "\ufeff\"id\",duration_s, submit_s,num_gpu,vc,tier,elastic,estimate\r\n" +
		"x,61.5,20,16,acme,,,\r\n" +
		"\r\n" +
		"y,5,10,1,,interactive,,600\r\n" +
		"\"quoted, and\n over lines\",120,20,8,a/b,,4:200; 8:120,\r\n"
	got, err := Read("t.csv", strings.NewReader(text), Options{Titles: map[string]string{"gpus": "num_gpu", "tenant": "vc"}})
	if err != nil {
		t.Fatal(err)
	}
	want := []Job{
		{Line: 4, At: 0, GPUs: 1, Duration: 5 * time.Second, Tier: "interactive", Estimate: 10 * time.Minute},
		{Line: 2, At: 10 * time.Second, GPUs: 16, Duration: 61500 * time.Millisecond, Tenant: "acme"},
		{Line: 5, At: 10 * time.Second, GPUs: 8, Duration: 2 * time.Minute, Tenant: "a/b",
			Elastic: []gang.Size{{GPUs: 4, Run: 200 * time.Second}, {GPUs: 8, Run: 2 * time.Minute}}},
	}
	if !reflect.DeepEqual(got.Jobs, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestRead_Errors(t *testing.T) {
	const head = "submit_s,gpus,duration_s,tenant,tier,model,elastic,estimate\n"
	for _, c := range []struct {
		name, text, want string
		titles           map[string]string
	}{
		{"empty file", "", "t.csv:1: the trace is empty: it needs a header with at least the columns submit_s, gpus, duration_s", nil},
		{"no header row", "1,2,3\n", `t.csv:1: no column "submit_s" among ["1" "2" "3"]: map it with -column submit_s=TITLE, or add a header row`, nil},
		{"mapped title is absent", "submit_s,gpus,duration_s\n", `t.csv:1: no column "vc" among ["submit_s" "gpus" "duration_s"]: map it with -column tenant=TITLE, or add a header row`, map[string]string{"tenant": "vc"}},
		{"mapped column is unknown", "submit_s,gpus,duration_s\n", `cannot map unknown column "vc"; valid columns: submit_s, gpus, duration_s, tenant, tier, model, template, elastic, estimate, deadline, load_s, start, end, workers`, map[string]string{"vc": "tenant"}},
		{"extra field", head + "1,2,3,,,,,,x\n", "t.csv:2: 9 fields, but the header has 8", nil},
		{"all rows skipped", head + "1,1,0,,,,,\n", "t.csv:2: no usable jobs. Skipped 1 row: no run time (line 2).", nil},
		{"mixed time formats", head + "1,1,1\n2017-10-03,1,1\n", `t.csv:3:1: submit_s = "2017-10-03": is a date without a time zone, but the first time is a number`, nil},
		{"arrival after 10 years", head + "0,1,1\n1730000000,1,1\n", "t.csv:3: the job arrives more than 10 years after the one on line 2", nil},
		{"hours or minutes", head + "1,1,1:30\n", `t.csv:2:5: duration_s = "1:30": is ambiguous: write HH:MM:SS`, nil},
		{"space-separated columns", "Submit  Elapsed  AllocTRES\n", "t.csv:1: columns are separated by spaces: use commas, semicolons, tabs or | (sacct -P)", nil},
		{"workbook", "PK\x03\x04", "t.csv:1: the file is a workbook or a ZIP archive: save it as CSV", nil},
		{"stray quote", head + "1,\"2\" x,3,,,,,\n", `t.csv:2:5: invalid CSV: extraneous or missing " in quoted-field`, nil},
		{"negative submission time", head + "0,1,1,,,,,\n-1,1,1,,,,,\n", `t.csv:3:1: submit_s = "-1": must be seconds, a Unix time or a date such as 2024-03-01 09:00:00`, nil},
		{"fractional GPUs above one", head + "1,1.5,1,,,,,\n", `t.csv:2:3: gpus = "1.5": must be a whole number from 1 to 1024`, nil},
		{"invalid estimate", head + "1,1,1,,,,,soon\n", `t.csv:2:11: estimate = "soon": must be seconds or [DAYS-]HH:MM:SS, up to 10 years`, nil},
		{"invalid elastic sizes", head + "1,4,1,,,,4-120,\n", `t.csv:2:10: elastic = "4-120": must be at most 64 sizes with their seconds, such as 4:120;8:70`, nil},
		{"descending elastic sizes", head + "1,4,1,,,,4:9;2:12,\n", `t.csv:2:10: elastic = "4:9;2:12": sizes must be in ascending order`, nil},
		{"elastic sizes omit the requested size", head + "1,4,1,,,,2:9;8:2,\n", `t.csv:2:10: elastic = "2:9;8:2": must include the job's requested size, gpus = 4`, nil},
		{"long line", head + "1,1,1," + strings.Repeat("a", MaxLineBytes) + ",,,,\n", "t.csv:2: the line is longer than 65536 bytes", nil},
		{"UTF-16 without a byte-order mark", "i\x00d\x00", "t.csv:1: the file is binary, or UTF-16 without a byte-order mark: save it as CSV in UTF-8", nil},
		{"long cell is truncated in the error", head + "1," + strings.Repeat("x", 100) + ",1,,,,,\n", `t.csv:2:3: gpus = "` + strings.Repeat("x", 80) + `..": must be a whole number from 1 to 1024`, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Read("t.csv", strings.NewReader(c.text), Options{Titles: c.titles})
			if err == nil || err.Error() != c.want {
				t.Errorf("got  %v\nwant %s", err, c.want)
			}
		})
	}
}

func TestRead_Limits(t *testing.T) {
	const head = "submit_s,gpus,duration_s,note\n"
	lines := strings.Repeat("1,1,1,\n", MaxJobs)
	if got, err := Read("t.csv", strings.NewReader(head+lines), Options{}); err != nil || len(got.Jobs) != MaxJobs {
		t.Errorf("Read returned %d jobs and error %v, want MaxJobs jobs", len(got.Jobs), err)
	}
	var traceErr *Error
	if _, err := Read("t.csv", strings.NewReader(head+lines+"1,1,1,\n"), Options{}); !errors.As(err, &traceErr) || traceErr.Line != MaxJobs+2 {
		t.Errorf("Read of MaxJobs+1 jobs returned %v, want an *Error on the last line", err)
	}
	wide := "1,1,1," + strings.Repeat("x", MaxLineBytes-100) + "\n"
	if _, err := Read("t.csv", io.MultiReader(strings.NewReader(head), strings.NewReader(strings.Repeat(wide, MaxBytes/len(wide)+1))), Options{}); !errors.As(err, &traceErr) {
		t.Errorf("Read of more than MaxBytes returned %v, want an *Error", err)
	}
}

// For any input, Read returns either valid jobs in order of arrival, or an error with its position.
func FuzzRead(f *testing.F) {
	f.Add("submit_s,gpus,duration_s\n0,1,1\n")
	f.Add("submit_s,gpus,duration_s,tenant,tier,model,elastic,estimate\n9,8,1e3,a,b,c,4:9;8:5,7\n1,1,1,,,,,\n")
	f.Add("\ufeffgpus,submit_s,duration_s\n\"1\",2,\"3\n\"\n")
	f.Add("submit_s,gpus,duration_s\n1e308,1,-0\n")
	for _, c := range formats {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Read("t.csv", strings.NewReader(text), Options{})
		if err != nil {
			var traceErr *Error
			if !errors.As(err, &traceErr) || traceErr.Line < 1 || traceErr.Problem == "" {
				t.Errorf("got %#v, want an *Error with a line and a problem", err)
			}
			return
		}
		last := time.Duration(0)
		for _, j := range got.Jobs {
			if j.At < last || j.At > maxTime || j.GPUs < 1 || j.GPUs > gang.MaxGPUs || j.Duration <= 0 || j.Duration > maxTime || j.Estimate < 0 {
				t.Errorf("job %+v is invalid, or arrives before the previous job at %s", j, last)
			}
			last = j.At
		}
	})
}
