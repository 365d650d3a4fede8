package replay

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// releasedRecording returns a recording from testdata, which an earlier release wrote. It has revision 1, unless its
// name has another.
func releasedRecording(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "format1-"+name+".jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// relabeled marks a new recording as one of another revision.
func relabeled(text []byte, revision int) string {
	const field = `"rules_revision":%d`
	return strings.Replace(string(text), fmt.Sprintf(field, Revision), fmt.Sprintf(field, revision), 1)
}

func replaceOnce(t *testing.T, text, from, to string) string {
	t.Helper()
	if !strings.Contains(text, from) {
		t.Fatalf("the recording has no %s", from)
	}
	return strings.Replace(text, from, to, 1)
}

// replayUntil replays the events up to number last, or all if that is 0.
func replayUntil(text string, last uint64) (*Reader, *scheduler.Engine, error) {
	r, err := NewReader(strings.NewReader(text))
	if err != nil {
		return nil, nil, err
	}
	r.Last = last
	e, err := r.Replay(nil)
	return r, e, err
}

// The expected values are those that the release printed.
func TestFollow_ReleasedState(t *testing.T) {
	_, e, err := replayUntil(releasedRecording(t, "everything"), 5)
	if err != nil {
		t.Fatal(err)
	}
	s := e.Snapshot()
	x := e.Explainer(s.Now)
	got := make([]string, len(s.Waiting))
	for _, w := range s.Waiting {
		reason, position, _ := x.Reason(w.Gang.ID)
		got[position-1] = fmt.Sprintf("%s %s %v %s", w.Gang.ID, reason.Code, reason.Victims, reason.BlockedBy)
		if start, _, _ := e.ExpectedTimes(w.Gang.ID, s.Now); !start.IsZero() {
			got[position-1] += start.Format(" 15:04:05")
		}
	}
	want := []string{
		"asks waiting_for_victims [two] ", "mighty capacity [] ", "wide capacity []  12:10:51", "longer reserved_for_other [] asks 12:07:11",
		"long reserved_for_other [] asks 12:16:14", "absent topology [] ", "rests backoff [] ", "held held [] ",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the queue is\n%q, want\n%q", got, want)
	}
	stops := make(map[gang.ID]scheduler.Cause)
	for _, r := range s.Runs {
		stops[r.ID] = ""
		if r.Stop != nil {
			stops[r.ID] = r.Stop.Cause
		}
	}
	if want := map[gang.ID]scheduler.Cause{"loads": scheduler.Drained, "two": scheduler.Preempted, "small": "", "one": "", "flex": "", "owed": ""}; !reflect.DeepEqual(stops, want) {
		t.Errorf("the runs are %v, want %v", stops, want)
	}
}

// states describes the state after each event of a recording.
func states(t *testing.T, text string) (lines []string) {
	for n := 1; n < strings.Count(text, "\n"); n++ {
		_, e, err := replayUntil(text, uint64(n))
		if err != nil {
			t.Fatal(err)
		}
		var parts []string
		s := e.Snapshot()
		for _, r := range s.Runs {
			parts = append(parts, string(r.ID))
		}
		for _, w := range s.Waiting {
			code, _, position, _ := e.Explainer(s.Now).Explain(w.Gang.ID)
			parts = append(parts, fmt.Sprintf("%s #%d %s", w.Gang.ID, position, code))
		}
		for _, node := range e.Cluster().Nodes() {
			for _, l := range node.Loaded() {
				if l.RAM != nil {
					parts = append(parts, fmt.Sprintf("%s parks %q, loads %q", node.ID, l.RAM.Parked, l.RAM.Loading))
				}
			}
		}
		slices.Sort(parts)
		lines = append(lines, fmt.Sprintf("%d: %s\n", n, strings.Join(parts, "; ")))
	}
	return lines
}

// Release 3bb55ab6 wrote both the recording and its states, so neither may be regenerated. They cover parking, preloads,
// an organization's quota, a deadline, a slice, setbacks, and a long gang with only a max_run.
func TestFollow_Revision2(t *testing.T) {
	text, err := os.ReadFile("testdata/format1-revision2.txt")
	if err != nil {
		t.Fatal(err)
	}
	derived := regexp.MustCompile(` ends in [\w.]+, protected [\w.]+`) // These values depend on the rules of that release.
	want := slices.Collect(strings.Lines(derived.ReplaceAllString(string(text), "")))
	for i, got := range states(t, releasedRecording(t, "revision2")) {
		if got != want[i] {
			t.Errorf("got\n%swant\n%s", got, want[i])
		}
	}
}

func TestFollow_ReportsNoDivergenceForEqualDecisions(t *testing.T) {
	for revision := range Revision {
		r, _, err := replayUntil(relabeled(sampleRecording(t), revision), 0)
		if err != nil || r.Divergence != nil || r.lastStep != uint64(len(sampleEvents)) {
			t.Errorf("revision %d: error %v, reader %+v", revision, err, r)
		}
	}
}

func TestFollow_IgnoresRemovedFields(t *testing.T) {
	text := replaceOnce(t, string(sampleRecording(t)), `"gang":{"id":"a"`, `"gang":{"losses":2,"id":"a"`)
	if _, _, err := replayUntil(text, 0); !errors.Is(err, ErrUnreadable) {
		t.Errorf("an unknown field in the current revision returned %v, want ErrUnreadable", err)
	}
	text = relabeled([]byte(text), Revision-1)
	r, err := NewReader(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	var steps []byte
	_, err = r.Replay(func(Step) (bool, error) {
		steps = append(steps, r.Text()...)
		return true, nil
	})
	if _, want, _ := strings.Cut(text, "\n"); err != nil || string(steps) != want {
		t.Errorf("error %v, and the steps are\n%swant\n%s", err, steps, want)
	}
}

func TestFollow_ReportsTheFirstDivergence(t *testing.T) {
	text := replaceOnce(t, relabeled(sampleRecording(t), 1), `"mode":"hard"`, `"mode":"graceful"`)
	r, e, err := replayUntil(text, 5)
	if err != nil {
		t.Fatal(err)
	}
	d := r.Divergence
	if d == nil || d.N != 3 || len(d.Recorded) != 1 || len(d.Current) != 1 ||
		d.Recorded[0].(scheduler.Stop).Mode != scheduler.Graceful || d.Current[0].(scheduler.Stop).Mode != scheduler.Hard {
		t.Errorf("the divergence is %+v, want a graceful and a hard stop at event 3", d)
	}
	if stop := e.Snapshot().Runs[0].Stop; stop.Mode != scheduler.Graceful {
		t.Errorf("the state has %+v instead of the recorded stop", stop)
	}
}

func TestFollow_CorruptRecording(t *testing.T) {
	fresh := relabeled(sampleRecording(t), 1)
	old := releasedRecording(t, "everything")
	for name, c := range map[string]struct{ text, from, to, want string }{
		"unknown event":             {old, `{"tick":`, `{"tock":`, `unknown kind "tock"`},
		"removed field, wrong type": {old, `"own":true`, `"own":1`, "line 1: json: cannot unmarshal"},
		"removed field, new rules":  {old, `"rules_revision":1`, fmt.Sprint(`"rules_revision":`, Revision), "line 1: json: unknown field"},
		"unknown reclaim":           {fresh, `"rules":{`, `"rules":{"reclaim":"all",`, `line 1: rules: reclaim: unknown value "all"`},
		"unknown lane":              {releasedRecording(t, "revision2"), `{"preload":{"place":{"node":"n`, `{"preload":{"place":{"node":"x`, "cannot preload model"},
		"overlapping lanes":         {releasedRecording(t, "revision2"), `"ran":[`, `"ran":[{"model":"a","gpus":3},`, "are in two lanes"},
		"negative revision":         {old, `"rules_revision":1`, `"rules_revision":-1`, "line 1: invalid rules revision -1"},
		"negative limit":            {old, `"plans_per_minute":60`, `"plans_per_minute":-1`, "line 1: rules: plans_per_minute: -1 is negative"},
		"held GPUs":                 {old, `"placement":[{"node":"n2"`, `"placement":[{"node":"n1"`, "are held by others"},
		"unknown gang":              {fresh, `{"start":{"id":"a"`, `{"start":{"id":"c"`, "line 3: cannot start gang c: it is not pending"},
		"unknown GPU":               {fresh, `6,7]`, `6,8]`, "line 3: cannot start gang a: the cluster has no GPUs"},
		"negative GPU":              {fresh, `[0,1,`, `[-1,1,`, "line 3: start: placement"},
		"unknown attempt":           {fresh, `{"stop":{"id":"a","attempt":1`, `{"stop":{"id":"a","attempt":2`, "line 4: cannot stop gang a"},
		"invalid event":             {fresh, `"seat":{"id":"a"`, `"seat":{"id":"c"`, "line 7: release member 0 of gang c"},
	} {
		t.Run(name, func(t *testing.T) {
			_, _, err := replayUntil(replaceOnce(t, c.text, c.from, c.to), 0)
			if !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
