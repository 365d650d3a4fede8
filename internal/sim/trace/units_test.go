package trace

import (
	"strings"
	"testing"
	"time"
)

func TestRead_TakesTimeUnitsFromTitles(t *testing.T) {
	for title, unit := range map[string]time.Duration{
		"Duration (min)": time.Minute, "TIME_MS": time.Millisecond, "wallHours": time.Hour, "Time [d]": oneDay,
		"Minutes used": time.Minute, "Time (s)": time.Second, "min_runtime": time.Second, "h_rt": time.Second,
	} {
		o := Options{Titles: map[string]string{ColumnSubmit: title, ColumnDuration: title, ColumnEstimate: title}}
		got, err := Read("t.csv", strings.NewReader("gpus,"+title+"\n1,2\n1,5\n"), o)
		if err != nil {
			t.Fatalf("%s: %v", title, err)
		}
		if j := got.Jobs[1]; j.At != 3*unit || j.Duration != 5*unit || j.Estimate != 5*unit {
			t.Errorf("%s: got %+v, want units of %v", title, j, unit)
		}
	}
}

func TestRead_AppliesTitleUnitsOnlyToBareNumbers(t *testing.T) {
	o := Options{Titles: map[string]string{ColumnDuration: "Run (h)", ColumnElastic: "Sizes (h)"}}
	for cells, valid := range map[string]bool{"1.5,": true, "90m,": true, "01:30:00,": true, "-1,": false, "99999999,": false, "1.5,1:2": false} {
		got, err := Read("t.csv", strings.NewReader("submit_s,gpus,Run (h),Sizes (h)\n0,1,"+cells+"\n"), o)
		if (err == nil) != valid || valid && got.Jobs[0].Duration != 90*time.Minute {
			t.Errorf("%s: got %+v, %v; want 90m for valid cells and an error for invalid ones", cells, got.Jobs, err)
		}
	}
}
