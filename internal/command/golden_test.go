package command

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// session is one command line, with the terminal and agent that it runs against.
type session struct {
	args    []string
	stdin   string
	live    bool
	address string
}

// runCLI runs a command line, and returns its exit code and output.
func runCLI(ctx context.Context, s session) (code int, out, errOut string) {
	var o, e bytes.Buffer
	t := &terminal.Terminal{
		In: strings.NewReader(s.stdin), Out: &o, Err: &e, Live: s.live, Bold: s.live,
		Width: func() int { return 100 }, Now: func() time.Time { return commandtest.Now },
		Getenv: commandtest.AddressOnly(s.address),
	}
	code = execute(ctx, t, s.args)
	return code, o.String(), e.String()
}

// transcript formats a command line and its result, as in a golden file.
func transcript(s session, code int, out, errOut string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "$ gangd %s\n%s", strings.Join(s.args, " "), out)
	if errOut != "" {
		fmt.Fprintf(&b, "--- stderr\n%s", errOut)
	}
	fmt.Fprintf(&b, "--- exit %d\n", code)
	return strings.NewReplacer(s.address, "http://agent", "\x1b", "<ESC>", "\r", "<CR>").Replace(b.String())
}

func TestCommands_MatchGoldenOutput(t *testing.T) {
	address := startAgent(t, &fakeScheduler{gangs: testGangs(), nodes: testCluster(), shares: testShares(), windows: testWindows(), tokens: testTokens()})
	for name, args := range map[string]string{
		"status":               "status",
		"status-running":       "status sea",
		"status-verbose":       "status -verbose sea",
		"status-queued":        "status lake-0a1b2",
		"status-succeeded":     "status hill-7v7v7v7v",
		"status-failed":        "status dune",
		"status-ambiguous":     "status lak",
		"status-unknown":       "status moon",
		"status-json":          "status -json lake-0a1bv",
		"status-two":           "status sea lake",
		"logs":                 "logs -f -t sea",
		"logs-json":            "logs -json sea",
		"logs-bad-rank":        "logs -rank 99 sea",
		"cancel":               "cancel sea",
		"cancel-json":          "cancel -json sea",
		"cancel-again":         "cancel lake-0a1bv",
		"cancel-ended":         "cancel dune",
		"cancel-none":          "cancel",
		"explain-queued":       "explain lake-0a1b2",
		"explain-running":      "explain sea",
		"explain-failed":       "explain dune",
		"explain-json":         "explain -json lake-0a1bv",
		"hold":                 "hold lake-0a1b2",
		"hold-running":         "hold sea",
		"release":              "release lake-0a1b2",
		"reorder-before":       "reorder lake-0a1b2 -before lake-0a1bv",
		"reorder-last":         "reorder -last lake-0a1b2",
		"reorder-two":          "reorder -last -first lake-0a1b2",
		"maintenance":          "maintenance",
		"maintenance-json":     "maintenance -json",
		"maintenance-no-node":  "maintenance rack -until 4h",
		"maintenance-no-until": "maintenance rack -all",
		"maintenance-when":     "maintenance rack -all -until tomorrow",
		"maintenance-no-name":  "maintenance -all -until 4h",
		"maintenance-domain":   "maintenance rack -domain l3 -until 4h",
		"maintenance-backward": "maintenance rack -all -from 2h -until 2020-01-01T00:00:00Z",
		"shares":               "shares",
		"shares-json":          "shares -json",
		"nodes":                "nodes",
		"nodes-one":            "nodes n-1",
		"nodes-by-id":          "nodes 70c4 -json",
		"nodes-unknown":        "nodes n-9",
		"token-list":           "token list",
		"token-list-json":      "token list -json",
		"token-create":         "token create -tenant acme -name ci",
		"token-create-node":    "token create -node dgx-07 -json",
		"token-create-wrong":   "token create -role root",
		"token-create-nobody":  "token create",
		"token-revoke-unknown": "token revoke 00000000",
		"token-revoke":         "token revoke",
		"run-print":            "run -print -project= -gpus 16 -max_run 2d --tier=background -checkpoint python train.py -gpus 3",
		"run-none":             "run -gpus 8",
		"run-invalid":          "run -project= -memory 64 -max-run soon -- true",
		"version":              "version",
		"help":                 "-h",
		"help-command":         "help submit",
		"command-none":         "",
		"command-unknown":      "frob",
		"command-unknown-help": "frob -h",
		"flag-unknown":         "nodes -jason",
		"address-wrong":        "nodes -address ftp://agent",
		"agent-without-config": "agent",
		"agent-unreadable":     "agent -config testdata/agent.hcl",
	} {
		t.Run(name, func(t *testing.T) {
			s := session{args: strings.Fields(args), address: address}
			code, out, errOut := runCLI(t.Context(), s)
			commandtest.CompareGolden(t, name, transcript(s, code, out, errOut))
		})
	}
}

func testTokens() []auth.Token {
	at := func(d time.Duration) int64 { return gang.Millis(commandtest.Now.Add(d)) }
	return []auth.Token{
		{ID: "k3v9qd2m", Name: "dgx-07", Role: auth.Node, Node: "dgx-07", Created: at(-time.Hour)},
		{ID: "7ks2mfq0", Name: "ci", Role: auth.Tenant, Tenant: "acme", Created: at(-48 * time.Hour), Expires: at(72 * time.Hour)},
	}
}

func testWindows() []ganginfo.WindowStatus {
	at := func(d time.Duration) int64 { return gang.Millis(commandtest.Now.Add(d)) }
	return []ganginfo.WindowStatus{
		{Window: gang.Window{Version: 1, Name: "now", From: at(-time.Hour), Until: at(time.Hour), Nodes: []string{"7f0a"}}, NodeNames: []string{"dgx-07"}},
		{Window: gang.Window{Version: 1, Name: "rack-3", From: at(5 * time.Hour), Until: at(9 * time.Hour), Level: "leaf", Domain: "l3"}},
		{Window: gang.Window{Version: 1, Name: "power", From: at(50 * time.Hour), Until: at(60 * time.Hour)}},
	}
}

// A window is created, and then deleted.
func TestMaintenance(t *testing.T) {
	sched := &fakeScheduler{}
	address := startAgent(t, sched)
	for _, c := range []struct {
		golden string
		args   []string
	}{
		{"maintenance-plan", []string{"maintenance", "rack", "-node", "dgx-01", "-node", "dgx-02", "-from", "30m", "-until", "4h"}},
		{"maintenance-reserve", []string{"maintenance", "paper", "-node", "dgx-03", "-from", "24h", "-until", "48h", "-tenant", "lab", "-tenant", "guests"}},
		{"maintenance-delete", []string{"maintenance", "rack", "-delete"}},
		{"maintenance-none", []string{"maintenance", "rack", "-delete"}},
	} {
		s := session{args: c.args, address: address}
		code, out, errOut := runCLI(t.Context(), s)
		commandtest.CompareGolden(t, c.golden, transcript(s, code, out, errOut))
	}
}

// Each finding is printed as one line with its remedy, and affects the exit code.
func TestDoctor(t *testing.T) {
	stray := client.Finding{Where: "nomad", Problem: "job gangd.ddim.n.x is of a lane that does not exist", Advice: "`gangd doctor -fix` purges it", Job: "gangd.ddim.n.x"}
	clock := client.Finding{Where: "dgx-02", Problem: "its clock is 1m0s behind gangd's", Advice: "have both hosts set their clocks by NTP"}
	faulty := client.Finding{Where: "dgx-03", Problem: "GPU 3 is out of order: reboot the node.", Advice: "see `gangd nodes dgx-03`"}
	for _, c := range []struct {
		golden, args string
		findings     []client.Finding
	}{
		{"doctor-well", "doctor", nil},
		{"doctor", "doctor", []client.Finding{stray, clock, faulty}},
		{"doctor-json", "doctor -json", []client.Finding{stray}},
		{"doctor-fix", "doctor -fix", []client.Finding{stray}},
		{"doctor-fix-some", "doctor -fix", []client.Finding{stray, clock}},
	} {
		s := session{args: strings.Fields(c.args), address: startAgent(t, &fakeScheduler{findings: c.findings})}
		code, out, errOut := runCLI(t.Context(), s)
		commandtest.CompareGolden(t, c.golden, transcript(s, code, out, errOut))
	}
}

// Quarantined GPUs are listed, and then released one at a time.
func TestQuarantine(t *testing.T) {
	at := func(ago time.Duration) int64 { return gang.Millis(commandtest.Now.Add(-ago)) }
	address := startAgent(t, &fakeScheduler{quarantined: []ganginfo.QuarantineStatus{
		{Node: "dgx-02", Index: 6, Quarantine: gang.Quarantine{UUID: "GPU-ea0c5e34-b985-5df8-b246-5efa5c144a57", Since: at(90 * time.Second), Gang: "sea-0a1b2c3d", Attempt: 1,
			Until: at(90*time.Second - time.Hour), Why: "rank 6 had another result of step 12 than the other 7 ranks"}},
		{Quarantine: gang.Quarantine{UUID: "GPU-1b2c5e34-b985-5df8-b246-5efa5c144a57", Since: at(50 * time.Hour), Lane: "91ra6e5rbshb0p5r", Why: "its processes did not end"}},
	}})
	for _, c := range []struct {
		golden string
		args   []string
	}{
		{"quarantine", []string{"quarantine"}},
		{"quarantine-json", []string{"quarantine", "-json"}},
		{"quarantine-end", []string{"quarantine", "-end", "GPU-ea0c"}},
		{"quarantine-end-again", []string{"quarantine", "-end", "GPU-ea0c"}},
		{"quarantine-end-last", []string{"quarantine", "-end", "GPU-1b"}},
		{"quarantine-arguments", []string{"quarantine", "GPU-1b"}},
	} {
		s := session{args: c.args, address: address}
		code, out, errOut := runCLI(t.Context(), s)
		commandtest.CompareGolden(t, c.golden, transcript(s, code, out, errOut))
	}
}

func testShares() client.Shares {
	return client.Shares{
		Capacity: 30, Running: 24, Free: 6, Goodput: 0.725, GoodputMillis: 3_600_000,
		Tenants: []client.TenantShare{
			{Name: "acme", Weight: 2, Guaranteed: 8, Running: 8, Waiting: 1, Wanted: 64, Entitled: 20, Past: 6.25, GPUMillis: 90_000_000},
			{Name: "default", Weight: 1, MaxGPUs: 16, Running: 16, Waiting: 2, Wanted: 12, Entitled: 10, Past: 11.5, GPUMillis: 1_786_044},
		},
		Tiers: []client.TierShare{
			{Name: "interactive", Priority: 300, Running: 8, Waiting: 1, Wanted: 64, OldestMillis: 61_000, Starts: 40, MedianMillis: 180, TargetMillis: 30_000, FirstSteps: 40, Met: 38,
				Attempts: 40, WarmAttempts: 37, FirstStepMillis: 1400},
			{Name: "background", Priority: 100, MinShare: 0.05, CreditGPUSeconds: 420, Running: 16, Waiting: 2, Wanted: 12, OldestMillis: 7_260_000, Starts: 256, MedianMillis: 95_000},
		},
	}
}

// Lines are truncated to the width of a terminal, but not in a file or pipe.
func TestStatus_TruncatesToTheTerminalWidth(t *testing.T) {
	s := session{args: []string{"status"}, live: true, address: startAgent(t, &fakeScheduler{gangs: testGangs()})}
	code, out, errOut := runCLI(t.Context(), s)
	commandtest.CompareGolden(t, "status-live", transcript(s, code, out, errOut))
}

// A name that was used before selects the active gang.
func TestLookup_PrefersTheActiveGang(t *testing.T) {
	ended := testGangs()[3]
	active := runningGang()
	ended.ID = "sea-00000000"
	address := startAgent(t, &fakeScheduler{gangs: []ganginfo.Status{active, ended}})
	code, out, errOut := runCLI(t.Context(), session{args: []string{"cancel", "sea"}, address: address})
	if code != exit.OK || !strings.HasPrefix(out, string(active.ID)+" is stopping") {
		t.Errorf("exit %d, want the active gang to be cancelled: %s%s", code, out, errOut)
	}
}

func TestListCommands_ReportAnEmptyCluster(t *testing.T) {
	address := startAgent(t, &fakeScheduler{})
	for args, want := range map[string]string{"status": "No gangs\n", "nodes": "No nodes\n"} {
		if code, out, _ := runCLI(t.Context(), session{args: []string{args}, address: address}); code != exit.OK || out != want {
			t.Errorf("%s: exit %d, output %q", args, code, out)
		}
	}
}

const testGangHCL = "gang \"sea\" {\n  template = \"ddim\"\n  gpus = 16\n  gpus_per_node = 8\n}\n"

// lifecycle returns a gang's states from acceptance to its end, with each kind of change.
func lifecycle(name string, end gang.State) []ganginfo.Status {
	g := ganginfo.Status{Record: gang.Record{Version: 1, ID: gang.NewID(name, [5]byte{}), State: gang.Queued, Template: "ddim", Tier: "production",
		Tenant: "default", GPUs: 16, PerNode: 8, Accepted: commandtest.MillisAfter(0)}}
	var all []ganginfo.Status
	add := func(change func()) {
		change()
		all = append(all, g)
	}
	add(func() {
		g.Position = 2
		g.Code = client.WaitCapacity
		g.Reason = "16 GPUs are wanted, 8 are free"
	})
	add(func() { g.Position = 1 })
	add(func() {
		g.State = gang.Launching
		g.Position = 0
		g.Code = ""
		g.Reason = ""
		g.Attempt = 1
		g.Lanes = testLanes(gang.LaneOpening)
		g.Times.Decided = commandtest.MillisAfter(1200 * time.Millisecond)
	})
	add(func() {
		g.State = gang.Running
		g.Times.Started = commandtest.MillisAfter(2500 * time.Millisecond)
	})
	for _, step := range []int{1, 2, 5, 8, 20} {
		add(func() {
			g.Progress = &client.Progress{Stage: "denoise", Step: step, Steps: 20, StepMillis: 410}
		})
	}
	add(func() { g.Progress = &client.Progress{Stage: "decode", Step: 20, Steps: 20, StepMillis: 410} })
	if end == gang.Succeeded {
		add(func() {
			g.State = gang.Finishing
			g.Attempts = []gang.Attempt{endedAttempt(1, 1200*time.Millisecond, 8*time.Second, "", 0, 1)}
		})
		g.Artifact = &gang.Artifact{Key: "sea/video.mp4", Bytes: 5, ContentType: "video/mp4",
			SHA256: "9088f7c5e9abe464d3476f785ffe6e7e16236f4c43fc06d365e29843b27019eb"}
	} else {
		add(func() {
			g.State = gang.Stopping
			g.Target = end
			g.Why = "rank 3 said: out of memory"
			g.Attempts = []gang.Attempt{endedAttempt(1, 1200*time.Millisecond, 8*time.Second, g.Why, 0, 1)}
		})
	}
	add(func() {
		g.State = end
		g.Target = ""
		g.Progress = nil
		g.Times.Ended = commandtest.MillisAfter(9 * time.Second)
	})
	return all
}

func TestSubmit(t *testing.T) {
	succeeding := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	corrupted := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	corrupted.lifecycles["sea"][len(corrupted.lifecycles["sea"])-1].Artifact.SHA256 = strings.Repeat("0", 64)
	noArtifact := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	noArtifact.lifecycles["sea"][len(noArtifact.lifecycles["sea"])-1].Artifact = nil
	gifResult := &fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Succeeded)}}
	a := gifResult.lifecycles["sea"][len(gifResult.lifecycles["sea"])-1].Artifact
	a.Key = "sea/video.gif"
	a.ContentType = "image/gif"
	dir := t.TempDir()
	for name, c := range map[string]struct {
		sched *fakeScheduler
		s     session
	}{
		"submit":         {succeeding, session{args: []string{"submit", "-"}, stdin: testGangHCL}},
		"submit-live":    {succeeding, session{args: []string{"submit", "-"}, stdin: testGangHCL, live: true}},
		"submit-json":    {succeeding, session{args: []string{"submit", "-json", "-"}, stdin: testGangHCL}},
		"submit-detach":  {succeeding, session{args: []string{"submit", "-detach", "-"}, stdin: testGangHCL + strings.Replace(testGangHCL, "sea", "lake", 1)}},
		"submit-failed":  {&fakeScheduler{lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Failed)}}, session{args: []string{"submit", "-"}, stdin: testGangHCL}},
		"submit-refused": {&fakeScheduler{submitErr: gang.Refuse("a submission has 1 to 50 gangs, this one has 51")}, session{args: []string{"submit", "-"}, stdin: testGangHCL}},
		"submit-located": {&fakeScheduler{submitErr: gang.NameRefused("lake", gang.RefuseField("template", "Nomad has no job %q", "ddim"))},
			session{args: []string{"submit", "-"}, stdin: testGangHCL + strings.Replace(testGangHCL, "sea", "lake", 1)}},
		"submit-unreadable": {succeeding, session{args: []string{"submit", "testdata/wrong.hcl"}}},
		"submit-no-file":    {succeeding, session{args: []string{"submit", "testdata/none.hcl"}}},
		"submit-corrupted":  {corrupted, session{args: []string{"submit", "-o", filepath.Join(dir, "corrupted.mp4"), "-"}, stdin: testGangHCL}},
		"submit-o":          {succeeding, session{args: []string{"submit", "-", "-o", filepath.Join(dir, "sea.mp4")}, stdin: testGangHCL}},
		"submit-gif-o":      {gifResult, session{args: []string{"submit", "-o", filepath.Join(dir, "gif.mp4"), "-"}, stdin: testGangHCL}},
		"submit-nothing-o":  {noArtifact, session{args: []string{"submit", "-o", filepath.Join(dir, "nothing.mp4"), "-"}, stdin: testGangHCL}},
		"submit-no-dir":     {succeeding, session{args: []string{"submit", "-o", "/dev/null/sea.mp4", "-"}, stdin: testGangHCL}},
		"submit-two-o":      {succeeding, session{args: []string{"submit", "-o", "v.mp4", "-"}, stdin: testGangHCL + testGangHCL}},
	} {
		t.Run(name, func(t *testing.T) {
			c.s.address = startAgent(t, c.sched)
			code, out, errOut := runCLI(t.Context(), c.s)
			text := transcript(c.s, code, out, errOut)
			commandtest.CompareGolden(t, name, strings.ReplaceAll(text, dir, "DIR"))
		})
	}
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 2 {
		t.Fatalf("got the files %v (%v), want only the two valid artifacts", files, err)
	}
	if saved, err := os.ReadFile(filepath.Join(dir, "sea.mp4")); err != nil || string(saved) != "moov!" {
		t.Errorf("the saved file contains %q (%v), want the artifact", saved, err)
	}
}

func TestStatus_OrdinaryProgramHasNoProgressBar(t *testing.T) {
	gangs := testGangs()
	running := &gangs[slices.IndexFunc(gangs, func(g ganginfo.Status) bool { return g.State == gang.Running })]
	running.Progress = new(client.Progress)
	code, out, _ := runCLI(t.Context(), session{args: []string{"status", string(running.ID)}, address: startAgent(t, &fakeScheduler{gangs: gangs})})
	if code != exit.OK || strings.Contains(out, "Progress") {
		t.Errorf("exit code %d:\n%s", code, out)
	}
}
