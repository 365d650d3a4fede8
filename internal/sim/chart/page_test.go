package chart

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/sim"
	"github.com/gangd/gangd/internal/sim/report"
)

// simulate runs a scenario with a recorder.
func simulate(t *testing.T, src string, until time.Duration) (*Recorder, report.Report) {
	t.Helper()
	s, err := config.ParseScenario("scenario.hcl", []byte(src))
	if err != nil {
		t.Fatal(err)
	}
	r := NewRecorder(s)
	lives, err := sim.Run(s, scheduler.New(s.Rules), sim.Options{Until: until, Brief: true, Capacity: r.Capacity}, r.Observe)
	if err != nil {
		t.Fatal(err)
	}
	return r, report.New(report.DefaultPolicy, s, lives, r.summary, 0)
}

const busyScenario = `
cluster {
  node "n" {
    count  = 4
    fanout = { leaf = 2 }
  }
}
tenant "acme" {
  weight     = 2
  guaranteed = 8
  max_gpus   = 24
}
gang "low" {
  count    = 6
  every    = "7s"
  gpus     = 8
  duration = "90s"
  tier     = "background"
}
gang "mid" {
  count    = 3
  at       = "20s"
  every    = "30s"
  gpus     = 16
  duration = "60s"
  tenant   = "acme"
}
gang "high" {
  at       = "41s"
  gpus     = 4
  duration = "30s"
  tier     = "interactive"
}
event {
  at   = "50s"
  kind = "node_down"
  node = "n-1"
}
event {
  at   = "2m"
  kind = "node_up"
  node = "n-1"
}
`

func write(t *testing.T, r *Recorder, rep report.Report, all ...report.Report) string {
	t.Helper()
	var out bytes.Buffer
	if err := r.Write(&out, "the <play>", rep, append([]report.Report{rep}, all...)); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// The page is complete, escapes its input, and loads no external resources.
func TestPage(t *testing.T) {
	r, rep := simulate(t, busyScenario, sim.Forever)
	other := rep
	other.Policy = "fcfs"
	page := write(t, r, rep, other)
	for _, want := range []string{
		"<h1>the &lt;play&gt;</h1>", "GPUs in use", "Queue depth", "Queue wait times", "Shares and entitlements", "The cluster over time", "Lost work",
		"Policies side by side", "weight 2, 8 guaranteed, at most 24", "node lost", "unhealthy", ">n-l1</text>", "prefers-color-scheme: dark",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	for _, bad := range []string{"NaN", "Inf", "ZgotmplZ", "http:", "https:", "src=", "<script", "%!"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page has %q in it", bad)
		}
	}
	for _, class := range regexp.MustCompile(`class="(?:fill|cell|line) (\w+)"`).FindAllStringSubmatch(page, -1) {
		if strings.Count(page, "--"+class[1]+":") < 2 { // once each for the light and the dark theme
			t.Errorf("there is no colour for %s", class[1])
		}
	}
	d := xml.NewDecoder(strings.NewReader(page[strings.Index(page, "<main>"):strings.Index(page, "</body>")]))
	for {
		if _, err := d.Token(); err == io.EOF {
			break
		} else if err != nil {
			t.Fatalf("tags do not match: %v", err)
		}
	}
	if alone := write(t, r, rep); strings.Contains(alone, "side by side") {
		t.Error("one policy is compared with itself")
	}
}

// A failure is visible on the heat map, however long the simulation is.
func TestHeatMapShowsBriefFailures(t *testing.T) {
	for _, c := range []struct {
		name, begins, ends string
		red                bool
	}{
		{"a GPU fails", "kind = \"gpu_bad\"\n gpu = 1", "kind = \"gpu_ok\"\n gpu = 1", true},
		{"a node fails", "kind = \"node_down\"", "kind = \"node_up\"", true},
		{"a node is drained", "kind = \"drain\"", "kind = \"undrain\"", false},
	} {
		r, rep := simulate(t, "cluster {\n node \"n\" {}\n}\ngang \"g\" {\n gpus = 1\n duration = \"1200h\"\n checkpoint {\n every = \"1h\"\n }\n}\n"+
			"event {\n at = \"700h\"\n node = \"n\"\n "+c.begins+"\n}\nevent {\n at = \"700.1h\"\n node = \"n\"\n "+c.ends+"\n}\n", sim.Forever)
		drawn := regexp.MustCompile(`class="cell mx" stroke-width="\S+" d="M(\S+) \S+H(\S+)"`).FindStringSubmatch(write(t, r, rep))
		if (drawn != nil) != c.red {
			t.Errorf("%s: drawn is %q", c.name, drawn)
		}
	}
}

// The recorded series match the allocated GPU time by tier, by tenant and by node group.
func TestRecorderTotalsMatchTheSummary(t *testing.T) {
	for _, until := range []time.Duration{sim.Forever, 100 * time.Second} {
		r, _ := simulate(t, busyScenario, until)
		g := r.summary.GPUSeconds
		held := float64(g.Useful + g.Lost + g.Wasted + g.Loading + g.Saving)
		total := func(levels ...*gauge) float64 {
			sum := 0.0
			for _, l := range levels {
				sum += r.mean(l.averages(r.at)) * r.at.Seconds()
			}
			return sum
		}
		var tiers, tenants, places, usable []*gauge
		for _, x := range r.tiers {
			tiers = append(tiers, x.held)
		}
		for _, x := range r.tenants {
			tenants = append(tenants, x.held)
		}
		for _, x := range r.nodeGroups.rows {
			places = append(places, x.held)
			usable = append(usable, x.usable)
		}
		for what, pair := range map[string][2]float64{
			"tiers": {total(tiers...), held}, "tenants": {total(tenants...), held}, "places": {total(places...), held},
			"capacity": {total(r.capacity), float64(g.Capacity)}, "usable": {total(usable...), float64(g.Capacity)},
		} {
			if math.Abs(pair[0]-pair[1]) > 1e-6*pair[1] {
				t.Errorf("until %s, %s: %g GPU-seconds are drawn of %g", until, what, pair[0], pair[1])
			}
		}
		lost := 0.0
		for _, l := range r.lost {
			row := l.cumulative(r.at)
			lost += row[len(row)-1]
		}
		if math.Abs(lost-float64(g.Lost)) > 1e-6 {
			t.Errorf("until %s: %g GPU-seconds are drawn as lost of %g", until, lost, g.Lost)
		}
		waits := 0.0
		for _, x := range r.tiers {
			waits += x.waiting.value
		}
		if until == sim.Forever && waits != 0 {
			t.Errorf("%g gangs wait in the end", waits)
		}
	}
}

// A page stays small, regardless of the simulation's size.
func TestPageIsBounded(t *testing.T) {
	var src strings.Builder
	src.WriteString("cluster {\n levels = [\"spine\", \"leaf\"]\n node \"n\" {\n count = 1000\n fanout = { leaf = 8, spine = 4 }\n }\n}\n")
	for i := range 200 {
		fmt.Fprintf(&src, "gang \"g%d\" {\n count = 10\n every = \"%dm\"\n gpus = %d\n duration = \"%dm\"\n tenant = \"t%d\"\n}\n", i, 7*i+1, 1<<(i%7), 30*(i%50)+1, i%40)
	}
	for i := range 4000 { // enough failures for every row to have some all the time
		fmt.Fprintf(&src, "event {\n at = \"%dm\"\n node = \"n-%d\"\n gpu = 7\n kind = %q\n}\n", i*5, i*37%1000, []string{"gpu_bad", "gpu_ok"}[i/1000%2])
	}
	r, rep := simulate(t, src.String(), sim.Forever)
	if len(r.nodeGroups.rows) > maxNodeGroups || len(r.tenants) > maxTenants+1 {
		t.Errorf("%d places, %d tenants", len(r.nodeGroups.rows), len(r.tenants))
	}
	const most = 512 << 10
	if page := write(t, r, rep); len(page) > most || !strings.Contains(page, "GPU failure") {
		t.Errorf("the page has %d bytes, and may have %d", len(page), most)
	}
}

// Rows follow the topology, even if the scenario file does not.
func TestNodeGroupsFollowTheTopology(t *testing.T) {
	node := func(name, at string) string { return fmt.Sprintf(" node %q {\n at = { %s }\n }\n", name, at) }
	s, err := config.ParseScenario("s.hcl", []byte("cluster {\n levels = [\"spine\", \"leaf\"]\n"+
		node("a", `spine = "s0", leaf = "l"`)+node("b", `spine = "s1", leaf = "l"`)+node("c", `spine = "s0", leaf = "k"`)+node("d", `spine = "s0", leaf = "l"`)+"}\n"))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, p := range newNodeGroups(s, newTimeline()).rows {
		got = append(got, p.name+" "+strings.ReplaceAll(p.domain, "\x00", "/"))
	}
	if want := "a s0/l, d s0/l, c s0/k, b s1/l"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

// An unfinished simulation cannot be rendered.
func TestWriteRefusesAnUnfinishedSimulation(t *testing.T) {
	r := NewRecorder(&config.Scenario{})
	if err := r.Write(io.Discard, "x", report.Report{}, nil); err == nil {
		t.Error("it is drawn")
	}
}
