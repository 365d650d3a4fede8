"""Acts as the keeper of gangrun-engine. Unlike gangrun.testing, it can cancel at any instant."""

import json
import os
import re
import socket
import subprocess
import sys
import time
from pathlib import Path

import av
import psutil

import gangrun

STANDINS = Path(__file__).parent / "standins"
SHIPPED = Path(__file__).parents[3] / "engines"
PATIENCE = 120
COMMAND = [sys.executable, "-m", "gangrun.engine"]
PARAMS = {"prompt": "a boat", "seed": 1, "width": 64, "height": 48, "frames": 9, "fps": 8, "steps": 4}


def shipped(engine, settings=""):
    """Returns the example configuration, with a stand-in as its program."""
    server = engine.removesuffix("-multi-node")
    program = [str(STANDINS / "comfyui.py")] if engine == "comfyui" else [str(STANDINS / "videos.py"), server]
    text = (SHIPPED / f"{engine.removeprefix('old-')}.toml").read_text()
    text = re.sub(r'("/opt/[^"]*", )?"/opt/[^"]*"', json.dumps([sys.executable, *program])[1:-1], text, count=1)
    text = re.sub(r"(?m)^estimate = .*", "", text)
    return settings + "\n" + text.replace("workflow.json", str(SHIPPED / "workflow.json"))


def environment(directory):
    return os.environ | {
        "PYTHONPATH": str(Path(gangrun.__file__).parents[1]), "STANDIN_DIR": str(directory), "TMPDIR": str(directory),
        "GANGD_MODEL_DIR": "/weights", "http_proxy": "http://127.0.0.1:0", "no_proxy": "internal",
    }


def wait_for(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)


def shape_of(path):
    with av.open(str(path)) as file:
        frames = list(file.decode(video=0))
    return frames[0].width, frames[0].height, len(frames)


class Keeper:
    def __init__(self, directory, config, wait=True, **env):
        self.dir, self.attempt, self.heard = directory, 0, []
        (directory / "engine.toml").write_text(config)
        path = str(directory / "socket")
        lane = {"GANGD_RUNNER_SOCKET": path, "GANGD_PRIVATE_NETWORK": "1", "GANGD_STOP_TIMEOUT_MS": "600000", "LOCAL_RANK": "0",
                "GANGD_GPUS_PER_NODE": "1"}
        with socket.create_server(path, family=socket.AF_UNIX) as listener, open(directory / "log", "w") as log:
            listener.settimeout(PATIENCE)
            env = environment(directory) | lane | env
            self.process = subprocess.Popen([*COMMAND, directory / "engine.toml"], env=env, stdout=log, stderr=log)
            self.socket = listener.accept()[0]
        self.socket.settimeout(PATIENCE)
        self.lines = self.socket.makefile()
        self.loaded = self.until("ready", "error") if wait else None

    def close(self):
        self.process.terminate()
        self.process.wait(PATIENCE)
        self.lines.close()
        self.socket.close()
        print(self.log)
        assert not self.survivors()

    @property
    def log(self):
        return (self.dir / "log").read_text()

    def recorded(self, event):
        path = self.dir / f"{event}.jsonl"
        return [json.loads(line) for line in path.read_text().split("\n")[:-1]] if path.exists() else []

    def survivors(self):
        return [start[key] for start in self.recorded("starts") for key in ("pid", "worker") if psutil.pid_exists(start[key])]

    def send(self, kind, **fields):
        self.socket.sendall(json.dumps({"type": kind, "gang": "g", "attempt": self.attempt, **fields}).encode() + b"\n")

    def until(self, *kinds):
        for line in self.lines:
            self.heard.append(message := json.loads(line))
            if message["type"] in kinds:
                return message
            assert message["type"] not in ("result", "error"), message
        raise AssertionError(self.log)

    def start(self, order=None, **params):
        self.attempt, self.heard = self.attempt + 1, []
        (output := self.dir / str(self.attempt)).mkdir()
        fields = {"rank": 0, "world": 1, "params": PARAMS | params, "output_dir": str(output), "checkpoint_dir": str(output)}
        self.send("run", **fields | (order or {}))

    def video(self, order=None, **params):
        self.start(order, **params)
        return shape_of(self.until("result")["path"])

    def error(self, order=None, **params):
        self.start(order, **params)
        return self.until("error")

    def assert_stopped_warm(self):
        answer = self.until("error", "result")  # a short video may outrun the cancel
        assert not (self.dir / "busy").exists()
        assert answer.get("class", "cancelled") == "cancelled" and not answer.get("retire")
        assert self.video() == (64, 48, 9)
