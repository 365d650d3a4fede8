"""Records the scenarios of the release's replay tests. Unlike the agent's recording, they have every event and full snapshots."""

import subprocess

from release import Release

EXPORT = """package replay

import ("os"; "testing"; "time"; "github.com/gangd/gangd/internal/scheduler")

// handover begins with a gang that has waited for its victim's GPUs.
func handover(t *testing.T) []byte {
    rules := reclaiming(rules)
    rules.Levels = []string{"spine", "leaf"}
    rules.Tiers = []scheduler.Tier{{Name: "high", Priority: 1, Preempts: []string{"low"}}, {Name: "low"}}
    b := &recorder{t: t, e: scheduler.New(rules), at: noon}
    b.apply(time.Hour, twoGPUs("n1", "l0", nil), newSubmit("victim", 1, "low", "t", 2, nil))
    b.apply(time.Hour, newSubmit("urgent", 2, "high", "t", 2, nil))
    b.apply(time.Second, scheduler.Release{Seat: scheduler.Seat{ID: "victim", Attempt: 1}})
    b.startRecording(rules, b.e.Snapshot())
    release := scheduler.Release{Seat: scheduler.Seat{ID: "urgent", Attempt: 1}}
    b.apply(time.Minute, newSubmit("next", 3, "low", "t", 2, nil), release)
    return b.out.Bytes()
}

func TestExport(t *testing.T) {
    recordings["parking"] = parking
    recordings["moves"] = moves
    recordings["loans"] = loans
    recordings["late-node"] = lateNode
    recordings["handover"] = handover
    for name, record := range recordings {
        if err := os.WriteFile(os.Getenv("FIXTURES")+"/recording-"+name+".jsonl", record(t), 0o644); err != nil {
            t.Fatal(err)
        }
    }
}
"""


def record_recordings(release: Release) -> None:
    test = release.checkout / "internal/scheduler/replay/export_fixtures_test.go"
    test.write_text(EXPORT)
    command = ["env", f"FIXTURES={release.out}", "go", "test", "-count=1", "-vet=off", "-run=^TestExport$"]
    subprocess.run(command, cwd=test.parent, check=True)
    test.unlink()
