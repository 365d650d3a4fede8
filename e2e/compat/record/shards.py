"""Records checkpoints of the release's gangrun, and what resuming them must compute."""

import json
import subprocess
import sys

from release import Object, Release


def record_shards(release: Release) -> None:
    python, directory = release.provide("python/provide", "torch"), release.out / "shards"
    directory.mkdir()

    def run(mode: str) -> Object:
        env = release.env | {"PYTHONPATH": str(release.checkout / "jobspecs/gangrun/src")}
        return json.loads(subprocess.check_output([python, release.out / "runner.py", mode, directory], env=env))

    undisturbed, _, resumed = run("undisturbed"), run("save"), run("resume")
    for name, outcome in resumed.items():
        if outcome["result"] != undisturbed[name]["result"] or outcome["computed"] == undisturbed[name]["computed"]:
            sys.exit(f"the release does not resume {name}: {outcome}, but undisturbed {undisturbed[name]}")
    release.write("shards/resumed.json", json.dumps(resumed) + "\n")
