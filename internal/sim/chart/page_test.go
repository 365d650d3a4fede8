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

// simulate runs the scenario src with a Recorder, and returns the Recorder and the report.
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

func renderPage(t *testing.T, r *Recorder, rep report.Report, all ...report.Report) string {
	t.Helper()
	var out bytes.Buffer
	if err := r.Write(&out, "the <play>", rep, append([]report.Report{rep}, all...)); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// The page is complete, escapes its input, and loads no external resources.
func TestWrite_RendersASelfContainedPage(t *testing.T) {
	r, rep := simulate(t, busyScenario, sim.Forever)
	other := rep
	other.Policy = "fcfs"
	page := renderPage(t, r, rep, other)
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
			t.Errorf("the page contains %q", bad)
		}
	}
	for _, class := range regexp.MustCompile(`class="(?:fill|cell|line) (\w+)"`).FindAllStringSubmatch(page, -1) {
		if strings.Count(page, "--"+class[1]+":") < 2 { // once each for the light and the dark theme
			t.Errorf("the page defines no color for class %s", class[1])
		}
	}
	d := xml.NewDecoder(strings.NewReader(page[strings.Index(page, "<main>"):strings.Index(page, "</body>")]))
	for {
		if _, err := d.Token(); err == io.EOF {
			break
		} else if err != nil {
			t.Fatalf("the page's tags are not balanced: %v", err)
		}
	}
	if alone := renderPage(t, r, rep); strings.Contains(alone, "side by side") {
		t.Error("the page compares policies although it has only one report")
	}
}

// A failure is visible on the heat map, however long the simulation is.
func TestHeatMap_ShowsBriefFailures(t *testing.T) {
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
		drawn := regexp.MustCompile(`class="cell mx" stroke-width="\S+" d="M(\S+) \S+H(\S+)"`).FindStringSubmatch(renderPage(t, r, rep))
		if (drawn != nil) != c.red {
			t.Errorf("%s: failure mark = %q, want a mark for failures only", c.name, drawn)
		}
	}
}

// The recorded series match the allocated GPU time by tier, by tenant and by node group.
func TestRecorder_TotalsMatchTheSummary(t *testing.T) {
	for _, until := range []time.Duration{sim.Forever, 100 * time.Second} {
		r, _ := simulate(t, busyScenario, until)
		g := r.summary.GPUSeconds
		held := float64(g.Useful + g.Lost + g.Wasted + g.Loading + g.Saving)
		total := func(gauges ...*gauge) float64 {
			sum := 0.0
			for _, l := range gauges {
				sum += r.mean(l.averages(r.now)) * r.now.Seconds()
			}
			return sum
		}
		var tiers, tenants, groups, usable []*gauge
		for _, x := range r.tiers {
			tiers = append(tiers, x.heldGPUs)
		}
		for _, x := range r.tenants {
			tenants = append(tenants, x.heldGPUs)
		}
		for _, x := range r.nodeGroups.rows {
			groups = append(groups, x.heldGPUs)
			usable = append(usable, x.usableGPUs)
		}
		for what, pair := range map[string][2]float64{
			"tiers": {total(tiers...), held}, "tenants": {total(tenants...), held}, "node groups": {total(groups...), held},
			"capacity": {total(r.capacity), float64(g.Capacity)}, "usable": {total(usable...), float64(g.Capacity)},
		} {
			if math.Abs(pair[0]-pair[1]) > 1e-6*pair[1] {
				t.Errorf("until %s, %s: the series total %g GPU-seconds, want %g", until, what, pair[0], pair[1])
			}
		}
		lost := 0.0
		for _, l := range r.lostGPUSeconds {
			row := l.cumulative(r.now)
			lost += row[len(row)-1]
		}
		if math.Abs(lost-float64(g.Lost)) > 1e-6 {
			t.Errorf("until %s: the lost work series total %g GPU-seconds, want %g", until, lost, g.Lost)
		}
		pending := 0.0
		for _, x := range r.tiers {
			pending += x.pendingGangs.value
		}
		if until == sim.Forever && pending != 0 {
			t.Errorf("%g gangs are pending at the end, want 0", pending)
		}
	}
}

// A page stays small, regardless of the simulation's size.
func TestWrite_BoundsThePageSize(t *testing.T) {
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
		t.Errorf("got %d node groups and %d tenant groups, want at most maxNodeGroups and maxTenants+1", len(r.nodeGroups.rows), len(r.tenants))
	}
	const maxBytes = 512 << 10
	if page := renderPage(t, r, rep); len(page) > maxBytes || !strings.Contains(page, "GPU failure") {
		t.Errorf("the page has %d bytes, want at most %d and a legend entry for GPU failures", len(page), maxBytes)
	}
}

// Rows follow the topology, even if the scenario file does not.
func TestNodeGroups_FollowTheTopology(t *testing.T) {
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
func TestWrite_RefusesAnUnfinishedSimulation(t *testing.T) {
	r := NewRecorder(&config.Scenario{})
	if err := r.Write(io.Discard, "x", report.Report{}, nil); err == nil {
		t.Error("Write succeeded for an unfinished simulation, want an error")
	}
}
