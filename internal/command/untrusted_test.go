package command

import (
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestOutput_EscapesUntrustedText(t *testing.T) {
	const text = "\x1b]52;c;eA==\a\u009b2J\u202e\u2066\u2028\r\x1f\nFORGED"
	sched := &fakeScheduler{
		gangs: testGangs(), nodes: testCluster(), tokens: testTokens(), windows: testWindows(), shares: testShares(),
		findings: []client.Finding{{Where: text, Problem: text, Advice: "x" + text}}, quarantined: []ganginfo.QuarantineStatus{{Node: text}},
		lifecycles: map[string][]ganginfo.Status{"sea": lifecycle("sea", gang.Failed)},
	}
	for _, gangs := range [][]ganginfo.Status{sched.gangs, sched.lifecycles["sea"]} {
		for i := range gangs {
			g := &gangs[i]
			g.Why = text
			g.Reason = text
			g.CheckpointError = text
			g.Progress = &client.Progress{Stage: text, Step: 1, Steps: 2}
			g.Artifact = &gang.Artifact{ContentType: text}
		}
	}
	sched.nodes[1].Why = text
	sched.nodes[1].GPUs[6].Reason = text
	sched.tokens[0].Name = text
	sched.windows[0].Name = text
	sched.shares.Tenants[0].Name = text
	check := func(s session) {
		_, out, errOut := runCLI(t.Context(), s)
		shown := strings.NewReplacer("\r\x1b[K", "", "\x1b[1m", "", "\x1b[0m", "").Replace(out + errOut)
		if strings.ContainsAny(shown, "\x1b\a\u009b\u202e\u2066\u2028\r\x1f") || strings.Contains(shown, "\nFORGED") || !s.live && !strings.Contains(shown, "FORGED") {
			t.Errorf("%q printed %q, want the untrusted text escaped", s.args, shown)
		}
	}
	address := startAgent(t, sched)
	for _, line := range []string{
		"status", "status -json", "status sea", "status dune", "explain dune", "wait dune", "cancel -all -dry-run", "submit -",
		"nodes", "nodes n-1", "doctor", "token list", "maintenance", "quarantine", "shares",
	} {
		for _, live := range []bool{false, true} {
			check(session{args: strings.Fields(line), address: address, live: live, stdin: testGangHCL})
		}
	}
	check(session{args: []string{"submit", "-"}, stdin: testGangHCL, address: startAgent(t, &fakeScheduler{submitErr: gang.Refuse("%s", text)})})
	check(session{args: []string{"status", "-" + strings.ReplaceAll(text, "=", "")}, address: address})
	check(session{args: []string{"submit", text}, address: address})
}
