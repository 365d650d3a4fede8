"""Leaves a gang that waits for the unflushed writes of a node that never returns."""

import json
import os
import re
import shlex
import signal

from release import Object, Release, id_of, wait

NODE = "client-1"
WRITE = '[ "$GANGD_ATTEMPT" != 1 ] || exec sleep 3600; echo "attempt $GANGD_ATTEMPT" >"$GANGD_OUTPUT_DIR/attempt"'
SPEC: Object = {
    "name": "lost-writer",
    "template": "script",
    "tenant": "writers",
    "tier": "writers",  # it has lost_writer_wait
    "gpus": 1,
    "args": ["-ec", WRITE],
    "lost_after": "5s",
}


def restart_with_network_mount(release: Release) -> None:
    """Gives the node GPUs that no test cluster has, and a FUSE mount without a server in a mount namespace of its own."""
    release.agent("stop", NODE)
    release.forget_dead_pids(NODE)
    config = release.data / NODE / "agent.hcl"
    config.write_text(re.sub(r"(mock_node +=) .*", r'\1 "lost"', config.read_text()))
    mount_point = release.data / NODE / "shared"
    mount_point.mkdir()
    mount = ["mount", "-i", "-t", "fuse", "-o", "fd=3,rootmode=40000,user_id=0,group_id=0,allow_other", "none", str(mount_point)]
    start = ["terraform/dev/agent.sh", "start", str(release.data), NODE]
    release.run("unshare", "--mount", "sh", "-ec", f"{shlex.join(mount)} 3<>/dev/fuse; {shlex.join(start)}")


def power_off(release: Release) -> None:
    """Stops the node's Nomad client, plugins and keepers before it kills them, so that none reports the end of the attempt."""
    client = release.run("terraform/dev/agent.sh", "pid", str(release.data), NODE).strip()
    pids = {int(pid) for pid in [client, *release.run("pgrep", "--parent", client).split()]}
    for keeper in (release.data / NODE / "state").glob("*/keeper.json"):
        if not keeper.with_name("exit.json").exists():
            pids.add(json.loads(keeper.read_text())["pid"])
    for signal_number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            os.kill(pid, signal_number)
    release.run("terraform/dev/cluster.sh", "sweep", str(release.data), NODE)


def create_unfenced(release: Release) -> str:
    """Returns the gang, which stays held until `gangd release -force`."""
    release.await_node()
    nodes = {node["name"]: node["id"] for node in release.call("GET /v1/cluster")["nodes"]}
    release.run("nomad", "node", "eligibility", "-disable", nodes["client-0"])
    restart_with_network_mount(release)
    lost = release.reach("/v1/gangs/" + release.call("POST /v1/gangs", [SPEC])["gangs"][0]["id"], "running")

    power_off(release)
    release.reach(lost, "queued")
    release.purge_node(nodes[NODE])
    release.run("nomad", "node", "eligibility", "-enable", nodes["client-0"])

    wait("a held gang", lambda: "release -force" in release.call("GET " + lost).get("reason", ""))
    release.write("unfenced.json", json.dumps({"held": [id_of(lost)]}) + "\n")
    return lost
