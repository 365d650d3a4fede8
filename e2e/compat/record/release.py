"""Runs a release's programs, calls its agent, and writes fixtures."""

import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
PORT = 11200  # as in TestCoreStoredData, so that stored addresses lead to the test's own cluster
ADDRESS = f"http://127.0.0.1:{PORT + 150}"
NEUTRAL_CHECKOUT = "/opt/gangd"
YEAR_2100_MS = 4102444800000
# A field Pid in JSON, or in MessagePack as an integer of 16 or 32 bits.
PID_FIELD = re.compile(rb'"Pid":(?P<decimal>\d+)|\xa3Pid(?P<binary>[\xcd\xd1].{2}|[\xce\xd2].{4})', re.DOTALL)

Headers = dict[str, str]
Object = dict[str, Any]


def wait(what: str, done: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not done():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)


def id_of(path: str) -> str:
    return path.rsplit("/", 1)[1]


def read_tree(root: Path) -> dict[str, str]:
    files = (file for file in sorted(root.rglob("*")) if file.is_file() and file.name != ".gangd-download")
    return {str(file.relative_to(root)): file.read_text() for file in files}


class Release:
    """A built checkout of a release, with its development cluster. The fixtures go to out."""

    def __init__(self, checkout: Path, out: Path) -> None:
        self.checkout, self.out = checkout, out
        self.data, self.blobs = checkout / ".dev/dev/cluster", checkout / ".dev/blob"
        self.env = {
            "PATH": f"{checkout}/.bin:/usr/sbin:/usr/bin:/bin",
            "HOME": str(checkout),
            "GANGD_ADDR": ADDRESS,
            "NOMAD_ADDR": f"http://127.0.0.1:{PORT + 10}",
            "CONSUL_HTTP_ADDR": f"http://127.0.0.1:{PORT}",
            "TF_VAR_base_port": str(PORT),
            "TF_VAR_clients": "2",  # create_unfenced removes the second
            "TF_VAR_gpus_per_node": "4",
            "TF_VAR_auth": "true",
            "TF_VAR_lane_idle": "0s",
            "TF_VAR_heartbeat_grace": "60s",
            "TF_VAR_videos": str(out / "cluster.hcl"),
        }

    def provide(self, tool: str, name: str) -> Path:
        """Returns the path of a program that the release has pinned."""
        return Path(subprocess.check_output([self.checkout / ".tools" / tool, name], text=True).strip())

    def run(self, *args: str, check: bool = True) -> str:
        done = subprocess.run(
            args, cwd=self.checkout, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
        )
        if check and done.returncode:
            sys.exit(f"{args}: {done.stdout}")
        return done.stdout

    def invocation(self, line: str) -> Object:
        """Runs gangd in the fixtures' directory config, and describes its exit code and JSON lines."""
        command = [str(self.checkout / ".bin/gangd"), *line.split()]
        done = subprocess.run(command, cwd=self.out / "config", env=self.env, capture_output=True, text=True, check=False)
        recorded: Object = {"args": line.split(), "exit": done.returncode}
        if "-json" in line:
            recorded["output"] = [json.loads(event) for event in done.stdout.splitlines()]
        return recorded

    def agent(self, verb: str, name: str, check: bool = True) -> None:
        if verb == "start" and name.startswith("client-"):
            self.forget_dead_pids(name)
        self.run("terraform/dev/agent.sh", verb, str(self.data), name, check=check)

    def forget_dead_pids(self, client: str) -> None:
        """Erases the PIDs of dead plugins and log monitors from the state of a Nomad client, unless the client is running.

        Nomad 1.6 kills whatever has the PID of one that it cannot reattach to. See erasePluginPIDs in e2e/power_test.go.
        """
        database = self.data / client / "data/client/state.db"
        is_running = self.run("terraform/dev/agent.sh", "pid", str(self.data), client, check=False).strip().isdigit()
        if is_running or not database.exists():
            return

        def erase_if_dead(field: re.Match[bytes]) -> bytes:
            pid = int(field["decimal"]) if field["decimal"] else int.from_bytes(field["binary"][1:])
            is_alive = os.path.realpath(f"/proc/{pid}/cwd").startswith(str(self.data / client))
            return field[0] if is_alive else field[0].replace(b"Pid", b"Nil")

        database.write_bytes(PID_FIELD.sub(erase_if_dead, database.read_bytes()))

    def write(self, name: str, text: str) -> None:
        """Writes a fixture, with neutral paths in place of this machine's."""
        (self.out / name).parent.mkdir(parents=True, exist_ok=True)
        text = text.replace(str(self.out), "/etc/gangd").replace(str(self.checkout), NEUTRAL_CHECKOUT)
        (self.out / name).write_text(re.sub(r'(/sys/fs/cgroup(?:/\w+)?)/[^"]*/gangd/', r"\1/gangd/", text))

    def write_list(self, name: str, items: list[Any]) -> None:
        self.write(name, "[\n" + ",\n".join(json.dumps(item, separators=(",", ":")) for item in items) + "\n]\n")

    def exchange(self, request: str, body: Any = None, headers: Headers | None = None) -> Object:
        """Sends a request, by default as the operator. A response that is not JSON is represented by its SHA-256."""
        method, path = request.split()
        text = "" if body is None else body if isinstance(body, str) else json.dumps(body)
        token = (self.data / "operator.token").read_text().strip()
        usual = {"Authorization": "Bearer " + token, "Content-Type": "application/json"}
        sent = urllib.request.Request(ADDRESS + path, text.encode() or None, usual | (headers or {}), method=method)
        try:
            reply = urllib.request.urlopen(sent, timeout=60)
        except urllib.error.HTTPError as error:
            reply = error
        raw = reply.read()
        response = json.loads(raw) if "json" in reply.headers.get("Content-Type", "") else hashlib.sha256(raw).hexdigest()
        return {"request": request, "headers": headers or {}, "body": text, "status": reply.status, "response": response}

    def call(self, request: str, body: Any = None, headers: Headers | None = None) -> Any:
        done = self.exchange(request, body, headers)
        if done["status"] >= 300:
            sys.exit(str(done))
        return done["response"]

    def submit_project(self, gang_file: str, name: str, content: str) -> str:
        """Submits a gang whose directory `project` has one file, and returns the gang's path."""
        with tempfile.TemporaryDirectory() as source:  # git ignores the cluster's directory
            Path(source, "project").mkdir()
            Path(source, "project", name).write_text(content)
            Path(source, "gang.hcl").write_text(gang_file)
            printed = self.run("gangd", "submit", "-detach", source + "/gang.hcl")
        return "/v1/gangs/" + re.findall(r"^[\w-]+$", printed, re.MULTILINE)[-1]  # notes on a job may surround the ID

    def reach(self, path: str, state: str) -> str:
        """Waits until the gang, array or video at path is in a state, and returns path."""

        def reached() -> bool:
            status = self.call("GET " + path)
            now = status["stage" if "/videos/" in path else "state"]
            if now != state and now in ("succeeded", "failed", "cancelled"):
                sys.exit(f"{path} did not become {state}: {status}")
            return bool(now == state)

        wait(f"{path} to be {state}", reached)
        return path

    def keys(self, prefix: str) -> str:
        return self.run("consul", "kv", "get", "-keys", "gangd/" + prefix).strip()

    def node(self) -> Object:
        return next(node for node in self.call("GET /v1/cluster")["nodes"] if node["state"] == "ready")

    def purge_node(self, node_id: str) -> None:
        self.run("curl", "-fsS", "-X", "POST", f"{self.env['NOMAD_ADDR']}/v1/node/{node_id}/purge")

    def await_node(self) -> None:
        def ready() -> bool:
            nodes = self.exchange("GET /v1/cluster")["response"].get("nodes", [])
            return any(node["name"] == "client-0" and node["state"] == "ready" for node in nodes)

        wait("the node", ready)
        wait("a leader with a capacity plan", lambda: self.exchange("GET /v1/pools")["status"] == 200)
