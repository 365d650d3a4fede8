package sim

import (
	"bytes"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// recordValidRun returns the records of a gang that is preempted and then resumes.
func recordValidRun(t *testing.T) (*config.Scenario, []Record) {
	t.Helper()
	s := parseScenario(t, "cluster {\n node \"n\" {\n count = 2\n }\n node \"l\" {\n gpu = \"L40S\"\n gpu_memory = \"48GiB\"\n }\n}\n"+
		"tenant \"default\" {\n max_gpus = 15\n}\n"+oneGang(checkpointBlock)+
		"gang \"B\" {\n at = \"25s\"\n gpus = 8\n gpus_per_node = 4\n duration = \"10s\"\n gpu = \"H100-80GB\"\n gpu_memory = \"60GiB\"\n}\n"+
		eventBlock("30s", "drain", "node = \"n-1\"")+eventBlock("50s", "node_down", "node = \"l\""))
	var records []Record
	e := &scriptedEngine{script: []timedDecision{
		{0, startDecision("A", 1, 8, "n-0")},
		{seconds(25), scheduler.Stop{ID: "A", Attempt: 1, Cause: scheduler.Preempted, Mode: scheduler.Graceful, For: "B"}},
		{seconds(27), startDecision("B", 1, 4, "n-0", "n-1")}, {seconds(38), startDecision("A", 2, 8, "n-0")},
	}, log: new(bytes.Buffer)}
	checker := NewChecker(s)
	_, err := Run(s, e, Options{Until: Forever}, func(r Record) error {
		records = append(records, r)
		return checker.Check(r)
	})
	if err != nil || len(checker.Unfinished()) > 0 {
		t.Fatal(err, checker.Unfinished())
	}
	return s, records
}

// membersOn returns a placement with the given number of GPUs on each node.
func membersOn(gpus int, nodes ...string) Members {
	return Members(startDecision("", 1, gpus, nodes...).Placement)
}

// Each case removes or replaces one record of a valid simulation. The checker must find the violation.
func TestChecker_DetectsViolations(t *testing.T) {
	s, valid := recordValidRun(t)
	startedOn := func(gpus int, m Members) func(Record) []Record {
		return func(r Record) []Record {
			f := r.Fact.(Started)
			f.Members = m
			f.GPUs = gpus
			return []Record{{r.At, r.Gang, f}}
		}
	}
	started := func(change func(*Started)) func(Record) []Record {
		return func(r Record) []Record {
			f := r.Fact.(Started)
			change(&f)
			return []Record{{r.At, r.Gang, f}}
		}
	}
	replacedBy := func(f Fact) func(Record) []Record {
		return func(r Record) []Record { return []Record{{r.At, r.Gang, f}} }
	}
	summary := func(change func(*Summary)) func(Record) []Record {
		return func(r Record) []Record {
			f := *r.Fact.(*Summary)
			change(&f)
			return []Record{{r.At, r.Gang, &f}}
		}
	}
	later := func(by float64) func(Record) []Record {
		return func(r Record) []Record { return []Record{{r.At + seconds(by), r.Gang, r.Fact}} }
	}
	removed := func(Record) []Record { return nil }
	twice := func(r Record) []Record { return []Record{r, r} }
	for _, c := range []struct {
		gang   gang.ID
		event  string
		nth    int
		change func(Record) []Record
		words  string
	}{
		{"B", "submitted", 1, removed, "first event"},
		{"B", "submitted", 1, twice, "occur once"},
		{"B", "submitted", 1, later(1), "arrival at 25s"},
		{"B", "submitted", 1, func(r Record) []Record { return []Record{{r.At, "C", r.Fact}} }, "no such gang"},
		{"A", "started", 1, startedOn(4, membersOn(4, "n-0")), "4 GPUs match neither"},
		{"A", "started", 1, startedOn(8, membersOn(7, "n-0")), "8 GPUs match neither"},
		{"A", "started", 1, startedOn(8, nil), "8 GPUs match neither"},
		{"B", "started", 1, startedOn(8, membersOn(8, "n-0")), "its members have 8 GPUs, not 4"},
		{"B", "started", 1, startedOn(8, membersOn(4, "n-0", "n-0")), "duplicate member on node n-0"},
		{"A", "started", 1, startedOn(8, membersOn(8, "m")), "are not in the cluster"},
		{"B", "started", 1, startedOn(8, membersOn(4, "n-0", "l")), "model L40S"},
		{"A", "started", 2, startedOn(8, membersOn(8, "n-1")), "unschedulable"},
		{"A", "started", 2, started(func(f *Started) { f.Attempt = 3 }), "attempt 3"},
		{"A", "started", 2, started(func(f *Started) { f.ResumedFrom = 0 }), "from 0s"},
		{"A", "started", 2, started(func(f *Started) { f.ResumedFrom = Seconds(seconds(61)) }), "from 1m1s"},
		{"B", "started", 1, started(func(f *Started) { f.ResumedFrom = 1 }), "cannot have a checkpoint"},
		{"A", "started", 1, started(func(f *Started) { f.Warm = 1 }), "warm"},
		{"A", "started", 1, twice, "already running"},
		{"A", "stopped", 1, removed, "already allocated"},
		{"A", "checkpointed", 1, replacedBy(Checkpointed{Seconds(seconds(70))}), "progress 1m10s"},
		{"A", "stopped", 1, replacedBy(Pending{client.WaitCapacity, "why not"}), "is running"},
		{"A", "checkpointed", 1, replacedBy(Resizing{16, 8}), "has 8 GPUs"},
		{"B", "stopped", 1, later(1), "ran for 11s"},
		{"B", "stopped", 1, later(-13), "time went back"},
		{"B", "stopped", 1, replacedBy(Stopped{CauseFinished, -1}), "negative"},
		{"B", "stopped", 1, replacedBy(Stopped{CauseMaxRun, 0}), "reported as succeeded"},
		{"B", "finished", 1, replacedBy(Finished{Failed}), "reported as failed"},
		{"B", "finished", 1, twice, "already finished"},
		{"B", "stopped", 1, removed, "still running"},
		{"B", "started", 1, removed, "not running"},
		{"B", "stopped", 1, replacedBy(Moving{}), "a move requires"},
		{"A", "stopped", 1, replacedBy(Stopped{scheduler.Moved, 0}), "0 moves"},
		{"", "summary", 1, twice, "after the summary"},
		{"", "summary", 1, summary(func(s *Summary) { s.Preemptions = 0 }), "0 preemptions"},
		{"", "summary", 1, summary(func(s *Summary) { s.GPUSeconds.Lost++ }), "are accounted for"},
		{"", "summary", 1, summary(func(s *Summary) { s.GPUSeconds.Lost--; s.GPUSeconds.Useful++ }), "negative value"},
		{"", "summary", 1, summary(func(s *Summary) { s.PerTenant = map[string]TenantSummary{"default": {GPUSeconds: 1}} }), "tenant default is charged 1"},
	} {
		var records []Record
		nth := 0
		for _, r := range valid {
			if r.Gang == c.gang && r.Fact.Event() == c.event {
				nth++
				if nth == c.nth {
					records = append(records, c.change(r)...)
					continue
				}
			}
			records = append(records, r)
		}
		checker := NewChecker(s)
		var err error
		for i := 0; i < len(records) && err == nil; i++ {
			err = checker.Check(records[i])
		}
		if nth < c.nth || err == nil || !strings.Contains(err.Error(), c.words) {
			t.Errorf("after changing gang %s's %s record, the checker returned %v, want %q", c.gang, c.event, err, c.words)
		}
	}
}

// An attempt on a lost node or GPU must end at the instant of the loss.
func TestChecker_DetectsGPUsHeldAfterAFailure(t *testing.T) {
	for name, failure := range map[string]string{
		"node":  eventBlock("20s", "node_down", "node = \"n\""),
		"GPU":   eventBlock("20s", "gpu_bad", "node = \"n\"\n gpu = 7"),
		"spot":  eventBlock("10s", "spot_notice", "node = \"n\"\n notice = \"10s\""),
		"cap":   "tenant \"default\" {\n max_gpus = 7\n}\n",
		"start": eventBlock("0s", "gpu_bad", "node = \"n\"\n gpu = 7"),
	} {
		c := NewChecker(parseScenario(t, "cluster {\n node \"n\" {}\n}\n"+oneGang("")+failure))
		err := error(nil)
		for _, r := range []Record{
			{0, "A", Submitted{"default", "production", 8}},
			{0, "A", Started{Attempt: 1, GPUs: 8, Members: membersOn(8, "n")}},
			{seconds(60), "A", Stopped{CauseFinished, 0}},
		} {
			if err == nil {
				err = c.Check(r)
			}
		}
		if err == nil {
			t.Errorf("%s: the checker found no violation", name)
		}
	}
}

func TestChecker_CPUAndMemory(t *testing.T) {
	for need, want := range map[string]string{`cpu = 3000`: "6000 MHz", `memory = "3GiB"`: "6144 MiB"} {
		s := parseScenario(t, "cluster {\n node \"n\" {\n cpu = 5000\n memory = \"5GiB\"\n }\n}\n"+
			"gang \"A\" {\n count = 2\n gpus = 1\n duration = \"1m\"\n"+need+"\n}\n")
		if out, _, err := simulate(s, scheduler.New(s.Rules), Forever); err != nil || !strings.Contains(out, `"makespan":120`) {
			t.Errorf("%s: the gangs did not run one after the other: %v\n%s", need, err, out)
		}
		second := startDecision("A-1", 1, 1, "n")
		second.Placement[0].GPUs = []int{1}
		_, _, err := simulate(s, &scriptedEngine{[]timedDecision{{0, startDecision("A-0", 1, 1, "n")}, {0, second}}, new(bytes.Buffer)}, Forever)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", need, err, want)
		}
	}
}
