"""Records the scenarios of the release's replay tests. Unlike the agent's recording, they have every event and full snapshots."""

import subprocess

from release import Release

EXPORT = """package replay

import ("os"; "testing"; "time"; "github.com/gangd/gangd/internal/scheduler")

// handover begins with a gang that has waited for its victim's GPUs.
func handover(t *testing.T) []byte {
    rules := new(Head).currentRules(rules)
    rules.Levels = []string{"spine", "leaf"}
    rules.Tiers = []scheduler.Tier{{Name: "high", Priority: 1, Preempts: []string{"low"}}, {Name: "low"}}
    b := &scribe{t: t, e: scheduler.New(rules), at: noon}
    b.then(time.Hour, twoGPUs("n1", "l0", nil), aSubmit("victim", 1, "low", "t", 2, nil))
    b.then(time.Hour, aSubmit("urgent", 2, "high", "t", 2, nil))
    b.then(time.Second, scheduler.Release{Seat: scheduler.Seat{ID: "victim", Attempt: 1}})
    b.begin(rules, b.e.Snapshot())
    b.then(time.Minute, aSubmit("next", 3, "low", "t", 2, nil), scheduler.Release{Seat: scheduler.Seat{ID: "urgent", Attempt: 1}})
    return b.out.Bytes()
}

func TestExport(t *testing.T) {
    stories["parking"] = parking
    stories["moves"] = moves
    stories["loans"] = loans
    stories["late-node"] = lateNode
    stories["handover"] = handover
    for name, record := range stories {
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
