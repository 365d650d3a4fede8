"""Copies what a release has stored into the fixtures."""

import base64
import json
import os
import re
import shutil
import signal
import sys

from release import NEUTRAL_CHECKOUT, Release, wait


def export_state(release: Release) -> None:
    """Kills the agent and the Nomad client, so that nothing changes during the copy."""
    for name in ("gangd-0", "client-0"):
        release.agent("kill", name)
    pairs = json.loads(release.run("consul", "kv", "export", "gangd/"))
    release.write_list("consul.json", [p for p in pairs if b"filler" not in p["key"].encode() + base64.b64decode(p["value"])])
    release.write("recording.jsonl", (release.data / "gangd-0/record.jsonl").read_text())
    export_lanes(release)
    export_blobs(release)
    export_weights_cache(release)


def export_weights_cache(release: Release) -> None:
    """Git keeps no hard links, modification times or whiteouts, and the cache depends on them. It also links to the spool."""
    archive, cache = release.out / "weights-cache.tar", release.data / "client-0/weights"
    neutral_links = f"--transform=s,^{release.checkout},{NEUTRAL_CHECKOUT},"
    release.run("tar", "--numeric-owner", neutral_links, "-cf", str(archive), "-C", str(cache), ".")


def export_blobs(release: Release) -> None:
    shutil.copytree(release.blobs, release.out / "blob", ignore=shutil.ignore_patterns("*filler*"))
    newest = max(release.out.glob("blob/checkpoints/running-*/*/manifest.json")).parent
    for other in set(release.out.glob("blob/checkpoints/running-*/*")) - {newest}:  # each has 340 KB
        shutil.rmtree(other)


def export_lanes(release: Release) -> None:
    """Exports the lane with overrides, which has the most settings, and the one with load_together.

    Ends all lanes, because they outlive the agent.
    """
    lanes = [file.parent for file in (release.data / "client-0/state").glob("*/config.json")]
    for running in lanes:
        if not (running / "exit.json").exists():
            os.kill(json.loads((running / "keeper.json").read_text())["pid"], signal.SIGTERM)
    wait("the keepers to exit", lambda: all((lane / "exit.json").exists() for lane in lanes))
    database = next((release.data / "client-0").rglob("state.db")).read_bytes()
    for name, setting in {"lane": '"overrides"', "lane-together": '"load_together"'}.items():
        lane = next(lane for lane in lanes if setting in (lane / "config.json").read_text())
        for file in lane.glob("*.json"):
            release.write(f"{name}/{file.name}", file.read_text())
        handle = re.findall(rb'\{"dir":"%b".*?"started_at":"[^"]*"\}' % bytes(lane), database)[0]
        release.write(f"{name}/handle.json", handle.decode() + "\n")


def reject_machine_paths(release: Release) -> None:
    """Blobs and Consul values are stored unchanged, so a path in them has to be avoided at its source."""
    contents = {str(file): file.read_bytes() for file in release.out.rglob("*") if file.is_file()}
    contents |= {p["key"]: base64.b64decode(p["value"]) for p in json.loads((release.out / "consul.json").read_text())}
    paths = [bytes(path) for path in (release.checkout, release.out)]
    found = [name for name, data in contents.items() if any(path in data for path in paths)]
    if found:
        sys.exit(f"paths of this machine are in {found}")
