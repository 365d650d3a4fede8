package sim

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

var update = flag.Bool("update", false, "rewrite the expected output in testdata")

// scriptedEngine is an engine that returns the decisions of a test's script, and logs the events that it receives.
type scriptedEngine struct {
	script []timedDecision
	log    *bytes.Buffer
}

// timedDecision is a decision and the time at which it is made.
type timedDecision struct {
	at       time.Duration
	decision scheduler.Decision
}

// Apply returns the decisions that are due.
func (engine *scriptedEngine) Apply(event scheduler.Event, now time.Time) ([]scheduler.Decision, error) {
	engine.logEvent(event, now)
	var out []scheduler.Decision
	for len(engine.script) > 0 && !epoch.Add(engine.script[0].at).After(now) {
		out = append(out, engine.script[0].decision)
		engine.script = engine.script[1:]
	}
	return out, nil
}

func (engine *scriptedEngine) logEvent(event scheduler.Event, now time.Time) {
	logf := func(format string, args ...any) {
		fmt.Fprintf(engine.log, "%8s  engine: "+format+"\n", append([]any{now.Sub(epoch)}, args...)...)
	}
	switch e := event.(type) {
	case scheduler.Together:
		for _, one := range e {
			engine.logEvent(one, now)
		}
	case scheduler.NodeSet:
		if now.After(epoch) {
			logf("node %s schedulable=%t draining=%t gone_at=%s (%s)", e.Node.ID, e.Node.Schedulable, e.Node.Draining, sinceEpoch(e.Node.GoneAt), e.Node.Why)
		}
	case scheduler.Submit:
		logf("submit %s attempt=%d seq=%d done=%s not_before=%s avoid=%v accepted=%t", e.Gang.ID, e.Gang.Attempt, e.Gang.Seq, e.Gang.Done,
			sinceEpoch(e.Gang.NotBefore), e.Gang.Disfavor, e.Gang.Accepted)
	case scheduler.Withdraw:
		logf("withdraw %s", e.ID)
	case scheduler.Release:
		logf("release %s/%d/%d", e.Seat.ID, e.Seat.Attempt, e.Seat.Member)
	case scheduler.Saved:
		logf("saved %s/%d %s", e.ID, e.Attempt, e.Done)
	}
}

func sinceEpoch(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Sub(epoch).String()
}

// Next returns when the next decision is due.
func (engine *scriptedEngine) Next() (time.Time, bool) {
	if len(engine.script) == 0 {
		return time.Time{}, false
	}
	return epoch.Add(engine.script[0].at), true
}

// Reasons returns the same placeholder for every gang.
func (engine *scriptedEngine) Reasons(ids []gang.ID) []string {
	return slices.Repeat([]string{"it waits"}, len(ids))
}
func (engine *scriptedEngine) IsPending(gang.ID) bool { return true }

// startDecision returns the decision that starts a gang on the first GPUs of the given nodes.
func startDecision(id gang.ID, attempt, gpusPerNode int, nodes ...string) scheduler.Start {
	d := scheduler.Start{ID: id, Attempt: attempt, GPUs: gpusPerNode * len(nodes)}
	for _, n := range nodes {
		m := gang.Member{Node: n}
		for g := range gpusPerNode {
			m.GPUs = append(m.GPUs, g)
		}
		d.Placement = append(d.Placement, m)
	}
	return d
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

func atSecond(s float64) time.Time { return epoch.Add(seconds(s)) }

const checkpointBlock = "checkpoint {\n every = \"10s\"\n cost = \"2s\"\n restore = \"5s\"\n }\n"

// oneGang returns the HCL of a gang with 8 GPUs that runs for 60 s.
func oneGang(attributes string) string {
	return "gang \"A\" {\n gpus = 8\n duration = \"60s\"\n " + attributes + "}\n"
}

func eventBlock(at, kind, attributes string) string {
	return fmt.Sprintf("event {\n at = %q\n kind = %q\n %s\n}\n", at, kind, attributes)
}

// The simulator executes each kind of decision, including at awkward times. testdata/world has the expected events and records.
func TestWorld_ExecutesEachKindOfDecision(t *testing.T) {
	on := func(node string) string { return fmt.Sprintf("node = %q", node) }
	first := timedDecision{0, startDecision("A", 1, 8, "n-0")}
	preempt := func(mode scheduler.Mode, until time.Time) scheduler.Stop {
		return scheduler.Stop{ID: "A", Attempt: 1, Cause: scheduler.Preempted, Mode: mode, For: "B", By: until}
	}
	for name, c := range map[string]struct {
		scenario string
		script   []timedDecision
	}{
		"graceful":             {oneGang(checkpointBlock), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(40), startDecision("A", 2, 8, "n-1")}}},
		"graceful-too-late":    {oneGang(checkpointBlock), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(26))}, {seconds(40), startDecision("A", 2, 8, "n-1")}}},
		"graceful-in-no-time":  {oneGang("checkpoint {}\n"), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(25))}, {seconds(26), startDecision("A", 2, 8, "n-1")}}},
		"hard":                 {oneGang(checkpointBlock), []timedDecision{first, {seconds(25), preempt(scheduler.Hard, atSecond(25))}, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"hard-at-a-checkpoint": {oneGang(checkpointBlock), []timedDecision{first, {seconds(30), preempt(scheduler.Hard, atSecond(30))}, {seconds(30), startDecision("A", 2, 8, "n-1")}}},
		"no-checkpoints":       {oneGang(""), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"stopped-as-it-loads": {modelBlock("40s", "") + oneGang("model = \"wan\"\n"+checkpointBlock),
			[]timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"loads-and-restores": {modelBlock("40s", "") + oneGang("model = \"wan\"\n"+checkpointBlock), []timedDecision{
			first, {seconds(60), preempt(scheduler.Hard, atSecond(60))}, {seconds(60), startDecision("A", 2, 8, "n-1")},
			{seconds(105), scheduler.Stop{ID: "A", Attempt: 2, Cause: scheduler.Drained, Mode: scheduler.Graceful}}, {seconds(107), asWarmStart(startDecision("A", 3, 8, "n-1"))}}},
		"called-off": {oneGang(checkpointBlock), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(26.5), scheduler.CallOff{ID: "A", Attempt: 1}}}},
		"second-order": {oneGang(checkpointBlock), []timedDecision{first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))},
			{seconds(26), scheduler.Stop{ID: "A", Attempt: 1, Cause: scheduler.Spot, Mode: scheduler.Graceful}}, {seconds(40), startDecision("A", 2, 8, "n-1")}}},
		"resized": {"gang \"A\" {\n gpus = 16\n duration = \"60s\"\n elastic = { \"8\" = \"100s\", \"16\" = \"60s\" }\n" + checkpointBlock + "}\n", []timedDecision{
			{0, startDecision("A", 1, 8, "n-0", "n-1")},
			{seconds(25), scheduler.Stop{ID: "A", Attempt: 1, Cause: scheduler.Resized, Mode: scheduler.Graceful, To: 8}}, {seconds(27), startDecision("A", 2, 8, "n-1")},
			{seconds(47), scheduler.Stop{ID: "A", Attempt: 2, Cause: scheduler.Resized, Mode: scheduler.Hard, To: 16}}, {seconds(47), startDecision("A", 3, 8, "n-0", "n-1")}}},
		"moved": {oneGang(checkpointBlock), []timedDecision{first,
			{seconds(25), scheduler.Stop{ID: "A", Attempt: 1, Cause: scheduler.Moved, Mode: scheduler.Graceful, For: "B", To: 8}}, {seconds(27), startDecision("A", 2, 8, "n-1")}}},
		"speed": {modelBlock("0s", `speed = { "H100-80GB" = 0.3 }`) + oneGang("model = \"wan\"\n"+checkpointBlock),
			[]timedDecision{first, {seconds(25), preempt(scheduler.Hard, atSecond(25))}, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"slow": {oneGang(checkpointBlock) + eventBlock("15s", "slow", on("n-0")+"\n factor = 3") + eventBlock("45s", "slow", on("n-0")+"\n factor = 1"), []timedDecision{
			first, {seconds(55), preempt(scheduler.Hard, atSecond(55))}, {seconds(55), startDecision("A", 2, 8, "n-0")}}},
		"node-down-as-it-saves": {oneGang(checkpointBlock) + eventBlock("26s", "node_down", on("n-0")), []timedDecision{
			first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(26), startDecision("A", 2, 8, "n-1")}}},
		"ends-as-the-node-is-lost": {oneGang("") + eventBlock("60s", "node_down", on("n-0")), []timedDecision{first}},
		"other-gpu-is-bad":         {oneGang("gpus_per_node = 4\n") + eventBlock("20s", "gpu_bad", on("n-0")+"\n gpu = 7"), []timedDecision{{0, startDecision("A", 1, 4, "n-0", "n-1")}}},
		"gpu-is-bad": {oneGang("gpus_per_node = 4\n") + eventBlock("20s", "gpu_bad", on("n-1")+"\n gpu = 3") + eventBlock("30s", "gpu_ok", on("n-1")+"\n gpu = 3"),
			[]timedDecision{{0, startDecision("A", 1, 4, "n-0", "n-1")}, {seconds(30), startDecision("A", 2, 4, "n-0", "n-1")}}},
		"retries-run-out": {oneGang("infra_retries = 2\n") + eventBlock("10s", "node_down", on("n-0")) + eventBlock("20s", "node_down", on("n-1")) +
			eventBlock("30s", "node_up", on("n-0")) + eventBlock("40s", "node_down", on("n-0")),
			[]timedDecision{first, {seconds(10), startDecision("A", 2, 8, "n-1")}, {seconds(30), startDecision("A", 3, 8, "n-0")}}},
		"spot-runs-out": {oneGang("infra_retries = 0\n"+checkpointBlock) + eventBlock("20s", "spot_notice", on("n-0")+"\n notice = \"5s\""),
			[]timedDecision{first, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"spot-is-taken-back": {oneGang("") + eventBlock("20s", "spot_notice", on("n-0")+"\n notice = \"5s\"") + eventBlock("22s", "node_up", on("n-0")), []timedDecision{first}},
		"spot-has-longer": {oneGang("") + eventBlock("20s", "spot_notice", on("n-0")+"\n notice = \"5s\"") + eventBlock("23s", "spot_notice", on("n-0")+"\n notice = \"9s\""),
			[]timedDecision{first, {seconds(32), startDecision("A", 2, 8, "n-1")}}},
		"slow-as-it-saves": {oneGang(checkpointBlock) + eventBlock("26s", "slow", on("n-0")+"\n factor = 0.5"), []timedDecision{
			first, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(40), startDecision("A", 2, 8, "n-1")}}},
		"drained": {oneGang("") + eventBlock("20s", "drain", on("n-0")) + eventBlock("22s", "undrain", on("n-0")), []timedDecision{first}},
		"max-run": {oneGang("max_run = \"50s\"\n"), []timedDecision{first, {seconds(20), preempt(scheduler.Hard, atSecond(20))}, {seconds(25), startDecision("A", 2, 8, "n-1")}}},
		"exit": {oneGang("gpus_per_node = 4\nexit {\n after = \"30s\"\n member = 1\n retryable = true\n }\n" + checkpointBlock), []timedDecision{
			{0, startDecision("A", 1, 4, "n-0", "n-1")}, {seconds(25), preempt(scheduler.Graceful, atSecond(35))}, {seconds(27), startDecision("A", 2, 4, "n-0", "n-1")},
			{seconds(40), startDecision("A", 3, 4, "n-0", "n-1")}}},
		"exit-for-good":      {oneGang("exit {\n after = \"30s\"\n }\n"), []timedDecision{first}},
		"cancelled-at-once":  {oneGang("") + eventBlock("0s", "cancel", "gang = \"A\""), nil},
		"cancelled-waiting":  {oneGang("") + eventBlock("9s", "cancel", "gang = \"A\""), nil},
		"cancelled-running":  {oneGang(checkpointBlock) + eventBlock("19s", "cancel", "gang = \"A\""), []timedDecision{first}},
		"cancelled-requeued": {oneGang("") + eventBlock("19s", "node_down", on("n-0")) + eventBlock("19s", "cancel", "gang = \"A\""), []timedDecision{first}},
		"no-time-at-all":     {"gang \"A\" {\n gpus = 8\n duration = \"0s\"\n}\n", []timedDecision{first}},
	} {
		t.Run(name, func(t *testing.T) {
			s := parseScenario(t, "cluster {\n node \"n\" {\n count = 2\n }\n}\n"+c.scenario)
			var out bytes.Buffer
			checker := NewChecker(s)
			write := WriteJSON(&out)
			_, err := Run(s, &scriptedEngine{c.script, &out}, Options{Until: Forever}, func(r Record) error {
				if err := checker.Check(r); err != nil {
					t.Error(err)
				}
				return write(r)
			})
			if err != nil {
				t.Fatal(err)
			}
			compareGolden(t, filepath.Join("testdata/world", name+".txt"), out.String())
		})
	}
}

func modelBlock(load, attributes string) string {
	return fmt.Sprintf("model \"wan\" {\n load = %q\n %s\n}\n", load, attributes)
}

func asWarmStart(d scheduler.Start) scheduler.Start {
	d.Warm = len(d.Placement)
	return d
}

func parseScenario(t *testing.T, src string) *config.Scenario {
	t.Helper()
	s, err := config.ParseScenario("scenario.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func compareGolden(t *testing.T, golden, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	text, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got == string(text) {
		return
	}
	want := strings.Split(string(text), "\n")
	for i, line := range strings.Split(got, "\n") {
		if i >= len(want) || line != want[i] {
			t.Fatalf("%s:%d: got\n\t%s\nwant\n\t%s\nfull output:\n%s", golden, i+1, line, strings.Join(want[min(i, len(want)):min(i+1, len(want))], ""), got)
		}
	}
	t.Fatalf("the output is shorter than %s:\n%s", golden, got)
}
