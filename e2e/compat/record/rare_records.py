"""Records the Consul fields that last only a moment, or that need hours or a large cluster to appear.

The release's own types decode exported records, set those fields, and encode them. No test starts an agent on these records.
"""

import json
import subprocess

from release import Release

PROGRAM = """package main

import (
    "encoding/json"
    "os"
    "strings"

    "github.com/gangd/gangd/internal/check"
    "github.com/gangd/gangd/internal/gang"
    "github.com/gangd/gangd/internal/video"
)

type pair struct {
    Key   string `json:"key"`
    Value []byte `json:"value"`
}

func must[T any](value T, err error) T {
    if err != nil {
        panic(err)
    }
    return value
}

func withRareFields(key string, value []byte) any {
    const until = 4102444800000
    switch {
    case strings.HasPrefix(key, "gangs/failed-"):
        r := must(gang.DecodeRecord(key, value))
        r.Unannounced = true
        r.PreemptionWarning = "attempt 1 lost 3h12m of work to a preemption"
        return r
    case strings.HasPrefix(key, "gangs/occupant-"):
        r := must(gang.DecodeRecord(key, value))
        r.FinalMembers = []int{0}
        return r
    case strings.HasPrefix(key, "quarantine/"):
        q := must(gang.DecodeQuarantine(key, value))
        q.Manual = false
        q.Until = until
        q.Tenant = "acme"
        q.ConfirmedBy = gang.ConfirmedByCheck
        return q
    case strings.HasPrefix(key, "checks/gpus/"):
        r := must(check.DecodeRecord(key, value))
        r.Until = until
        r.Deferred = true
        return r
    case strings.HasPrefix(key, "videos/"):
        r := must(video.Decode(key, value))
        r.Verdicts = []video.Verdict{{Stage: "input", At: until, Flagged: true, Image: true}}
        return r
    }
    return nil
}

func main() {
    var exported, rare []pair
    must(0, json.NewDecoder(os.Stdin).Decode(&exported))
    for _, p := range exported {
        if record := withRareFields(strings.TrimPrefix(p.Key, "gangd/"), p.Value); record != nil {
            rare = append(rare, pair{p.Key, gang.Encode(record)})
        }
    }
    must(0, json.NewEncoder(os.Stdout).Encode(rare))
}
"""


def record_rare_records(release: Release) -> None:
    package = release.checkout / "e2e/compat/rare"
    package.mkdir(exist_ok=True)
    (package / "main.go").write_text(PROGRAM)
    exported = (release.out / "consul.json").read_bytes()
    rare = subprocess.check_output(["go", "run", "-buildvcs=false", "."], cwd=package, input=exported)
    release.write_list("consul-rare.json", json.loads(rare))
