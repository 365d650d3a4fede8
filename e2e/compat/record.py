"""Records the compatibility fixtures with the binaries of a release.

Usage: python3 e2e/compat/record.py CHECKOUT

CHECKOUT is a disposable checkout of the release after `make tools build`. The fixtures of a release are recorded once:
a failing compatibility test is fixed in the product. Tokens and secrets in them belong to the temporary cluster alone.
"""

import base64
import hashlib
import json
import re
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

OUT = Path(__file__).resolve().parent / "testdata"
RELEASE = Path(sys.argv[1]).resolve()
PORT = 11200  # as in TestRelease, so that stored addresses lead to the test's own cluster
DATA = RELEASE / ".dev/dev/cluster"
ADDRESS = f"http://127.0.0.1:{PORT + 150}"
ENV = {
    "PATH": f"{RELEASE}/.bin:/usr/sbin:/usr/bin:/bin",
    "HOME": str(RELEASE),
    "GANGD_ADDR": ADDRESS,
    "GANGD_TOKEN_FILE": str(DATA / "operator.token"),
    "NOMAD_ADDR": f"http://127.0.0.1:{PORT + 10}",
    "CONSUL_HTTP_ADDR": f"http://127.0.0.1:{PORT}",
    "TF_VAR_base_port": str(PORT),
    "TF_VAR_clients": "1",
    "TF_VAR_gpus_per_node": "4",
    "TF_VAR_auth": "true",
    "TF_VAR_lane_idle": "0s",
    "TF_VAR_videos": str(OUT / "cluster.hcl"),
}


def run(*args: str, check: bool = True) -> str:
    done = subprocess.run(args, cwd=RELEASE, env=ENV, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    if check and done.returncode:
        sys.exit(f"{args}: {done.stdout}")
    return done.stdout


def write(name: str, text: str) -> None:
    """Writes a fixture, with neutral paths in place of this machine's."""
    (OUT / name).parent.mkdir(exist_ok=True)
    text = text.replace(str(OUT), "/etc/gangd").replace(str(RELEASE), "/opt/gangd")
    (OUT / name).write_text(re.sub(r'(/sys/fs/cgroup/\w+)/[^"]*/gangd/', r"\1/gangd/", text))


def write_list(name: str, items: list[Any]) -> None:
    write(name, "[\n" + ",\n".join(json.dumps(item, separators=(",", ":")) for item in items) + "\n]\n")


def exchange(request: str, body: Any = None, headers: dict[str, str] | None = None) -> dict[str, Any]:
    """Sends a request, by default as the operator. A response that is not JSON is represented by its SHA-256."""
    method, path = request.split()
    text = "" if body is None else json.dumps(body)
    usual = {"Authorization": "Bearer " + (DATA / "operator.token").read_text().strip(), "Content-Type": "application/json"}
    sent = urllib.request.Request(ADDRESS + path, text.encode() or None, usual | (headers or {}), method=method)
    try:
        reply = urllib.request.urlopen(sent, timeout=60)
    except urllib.error.HTTPError as error:
        reply = error
    raw = reply.read()
    response = json.loads(raw) if "json" in reply.headers.get("Content-Type", "") else hashlib.sha256(raw).hexdigest()
    return {"request": request, "headers": headers or {}, "body": text, "status": reply.status, "response": response}


def call(request: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
    done = exchange(request, body, headers)
    if done["status"] >= 300:
        sys.exit(str(done))
    return done["response"]


def wait(what: str, done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 180
    while not done():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)


def reach(path: str, state: str) -> str:
    wait(f"{path} to be {state}", lambda: call("GET " + path)["stage" if "videos" in path else "state"] == state)
    return path


def spec(name: str, gpus: int, **params: Any) -> dict[str, Any]:
    usual = {"prompt": "a red ball", "seed": 5, "steps": 30, "frames": min(gpus, 4), "clips": 2, "width": 64, "height": 64}
    return {"name": name, "template": "ddim", "tenant": "acme", "gpus": gpus, "checkpoint": {}, "params": usual | params}


def submit(name: str, gpus: int, **params: Any) -> str:
    return f"/v1/gangs/{call('POST /v1/gangs', spec(name, gpus, **params))['gangs'][0]['id']}"


def video(tenant: dict[str, str]) -> str:
    return f"/v1/videos/{call('POST /v1/videos', {'prompt': 'a red ball', 'metadata': {'order': '1'}}, tenant)['id']}"


def archive_ended_gangs() -> None:
    """Consul keeps the last 1,000 ended gangs. The filler gangs that push others out are left out of the fixtures."""
    call("PUT /v1/maintenance/filler", {"from_ms": int(time.time() * 1000), "until_ms": int(time.time() * 1000) + 3_600_000})
    for _ in range(40):
        for gang in call("POST /v1/gangs", [spec("filler", 1)] * 25)["gangs"]:
            call(f"POST /v1/gangs/{gang['id']}/cancel")
    call("DELETE /v1/maintenance/filler")


def restart_agent() -> None:
    """Starts a new recording, and drops from responses what is only in memory."""
    for verb in ("stop", "start"):
        run("terraform/dev/agent.sh", verb, str(DATA), "gangd-0")
    wait("a leader", lambda: exchange("POST /v1/gangs", spec("probe", 4096))["status"] == 422)


def record_state() -> None:
    tenant = {"Authorization": "Bearer " + call("POST /v1/tokens", {"role": "tenant", "tenant": "acme"})["secret"]}
    revoked = call("POST /v1/tokens", {"role": "operator"})
    call(f"DELETE /v1/tokens/{revoked['id']}")
    gangs = [reach(submit("archived", 1), "succeeded")]
    archive_ended_gangs()
    gangs += [reach(submit("succeeded", 3), "succeeded"), reach(submit("failed", 1, unknown=1), "failed")]
    # The receiver is the agent itself, which refuses deliveries, so that they stay pending.
    call("POST /v1/webhooks", {"url": ADDRESS + "/receiver"}, tenant)
    keyed = tenant | {"Idempotency-Key": "order-1"}
    videos = [reach(video(tenant), "succeeded"), reach(video(keyed), "succeeded")]
    restart_agent()
    gangs.append(submit("cancelled", 4, step_ms=300, nan={"rank": 3, "step": 4}))
    wait("a quarantine", lambda: "GPU-" in json.dumps(call("GET /v1/quarantine")))
    call(f"POST {gangs[-1]}/cancel")
    reach(gangs[-1], "cancelled")
    call("PUT /v1/maintenance/future", {"from_ms": 4102444800000, "until_ms": 4102448400000})
    occupant = {key: value for key, value in spec("occupant", 2, step_ms=60_000).items() if key != "checkpoint"}
    reach(f"/v1/gangs/{call('POST /v1/gangs', occupant)['gangs'][0]['id']}", "running")
    live = [reach(submit("running", 1, step_ms=400), "running"), submit("queued", 1), submit("held", 1)]
    call(f"POST {live[2]}/hold")
    videos.append(video(tenant))
    call(f"POST {videos[-1]}/cancel")
    reach(videos[-1], "cancelled")
    live.append(reach(video(tenant), "scheduled"))
    wait("a checkpoint", lambda: any(saved["step"] >= 12 for saved in call("GET " + live[0]).get("saved", [])))
    paths = gangs + videos + [g + part for g in gangs[:3] for part in ("/artifact", "/thumbnail", "/explain")]
    paths += [f"{v}/content?variant={variant}" for v in videos for variant in ("video", "thumbnail", "spritesheet")]
    paths += ["/v1/webhooks", "/v1/models", "/v1/tokens"]
    paths += ["/v1/gangs?state=failed", "/v1/gangs?limit=x", "/v1/gangs/none-00000000"]
    stable = [exchange("GET " + path, None, tenant) for path in paths]
    stable += [exchange("GET /v1/" + path) for path in ("tokens", "quarantine", "maintenance")]
    stable += [exchange("GET /v1/gangs", None, {"Authorization": "Bearer " + revoked["secret"]})]
    write_list("responses.json", stable + refusals(gangs[1], videos[-1], keyed))
    write_list("live.json", [exchange("GET " + path, None, tenant) for path in live])


def refusals(ended_gang: str, cancelled_video: str, keyed: dict[str, str]) -> list[dict[str, Any]]:
    return [
        exchange(f"POST {ended_gang}/cancel"),
        exchange(f"POST {ended_gang}/hold"),
        exchange(f"POST {cancelled_video}/remix", {"prompt": "a boat"}),
        exchange("PATCH /v1/gangs"),
        exchange("POST /v1/gangs", {"name": "x", "template": "ddim", "gpus": "many"}),
        exchange("POST /v1/gangs", spec("wide", 4096)),
        exchange("POST /v1/gangs", {}, {"Content-Type": "image/png"}),
        exchange("POST /v1/videos", {"prompt": "a boat", "size": "1x1"}),
        exchange("POST /v1/videos", {"prompt": "a boat"}, keyed),
    ]


def export_state() -> None:
    for name in ("gangd-0", "client-0"):
        run("terraform/dev/agent.sh", "kill", str(DATA), name)
    pairs = json.loads(run("consul", "kv", "export", "gangd/"))
    write_list("consul.json", [p for p in pairs if b"filler" not in p["key"].encode() + base64.b64decode(p["value"])])
    write("recording.jsonl", (DATA / "gangd-0/record.jsonl").read_text())
    shutil.rmtree(OUT / "blob", ignore_errors=True)
    shutil.copytree(RELEASE / ".dev/blob", OUT / "blob", ignore=shutil.ignore_patterns("*filler*"))
    newest = max(OUT.glob("blob/checkpoints/running-*/*/manifest.json")).parent
    for other in set(OUT.glob("blob/checkpoints/*/*")) - {newest}:  # keeps the fixtures small
        shutil.rmtree(other)
    lane = max((DATA / "client-0/state").glob("*/keeper.json"), key=lambda file: file.stat().st_mtime).parent
    wait("the keeper's lease to expire", (lane / "exit.json").exists)
    for file in lane.glob("*.json"):
        write("lane/" + file.name, file.read_text())
    database = next((DATA / "client-0").rglob("state.db")).read_bytes()
    write("lane/handle.json", re.findall(rb'\{"dir":"%b".*?"started_at":"[^"]*"\}' % bytes(lane), database)[0].decode() + "\n")


def hcl_names(command: list[str], blocks: list[str]) -> Iterator[str]:
    """Lists attributes and blocks, from what the release expects in place of an unknown attribute."""
    probe = DATA / "probe.hcl"
    required = "videos {}\n" if "videos" in blocks[1:] else ""
    probe.write_text(required + "".join(block + " {\n" for block in blocks) + "unknown = 1\n" + "}\n" * len(blocks))
    for name in re.findall(r"Expected here: (.*)\.", run("gangd", *command, str(probe), check=False))[0].split(", "):
        if name.endswith("{ }"):
            yield from hcl_names(command, [*blocks, re.sub('".*"', '"x"', name.removesuffix(" { }"))])
        else:
            yield "/".join([*blocks, name])


def find(pattern: str, *globs: str) -> list[str]:
    files = [file for glob in globs for file in RELEASE.glob(glob) if not file.name.endswith("_test.go")]
    return sorted({name for file in files for name in re.findall(pattern, file.read_text(), re.MULTILINE)})


def record_interface() -> None:
    commands = re.findall(r"^    (\w+) ", run("gangd", "-h"), re.MULTILINE)
    readers = {"agent": ["agent", "-config"], "gang": ["submit"], "scenario": ["sim"]}
    names = {
        "commands": {name: re.findall(r"^  (-[\w-]+)", run("gangd", name, "-h"), re.MULTILINE) for name in commands},
        "hcl": {kind: list(hcl_names(command, [])) for kind, command in readers.items()},
        "plugins": {name: find(r'schema\.Attr\("(\w+)"', f"plugins/{name}/**/*.go") for name in ("device", "driver")},
        "codes": find(r'\b[cC]ode(?:\w* +(?:Code )?= |: +)"([\w.]+)"', *(f"internal/{p}/*.go" for p in ("api", "video", "gang"))),
        "metrics": find(r'Name: +"(gangd_\w+)"', "internal/**/*.go", "gangd/*.go"),
        "targets": find(r"^([\w-]+):.*## ", "Makefile"),
        "variables": find(r'^variable "(\w+)"', "terraform/dev/variables.tf"),
    }
    write("interface.json", json.dumps(names, indent=1) + "\n")


def main() -> None:
    shutil.rmtree(RELEASE / ".dev/blob", ignore_errors=True)
    try:
        run(".tools/cluster", "up", "dev")
        run("nomad", "job", "run", "jobspecs/ddim/ddim.nomad.hcl")
        record_interface()
        record_state()
        export_state()
    finally:
        run("terraform/dev/agent.sh", "start", str(DATA), "client-0", check=False)  # to clean up its lanes
        run(".tools/cluster", "down", "dev")


if __name__ == "__main__":
    main()
