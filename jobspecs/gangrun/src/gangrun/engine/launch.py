"""Prepares an engine's command line, environment, port and directories."""

import contextlib
import math
import os
import random
import re
import socket
from pathlib import Path

from .config import Config
from .errors import ConfigError, EngineFailed
from .lane import Lane

# An engine that saw these would take itself for a rank of torchrun or of the keeper.
_RANK_VARIABLES = (
    "GANGD_RUNNER_SOCKET", "LOCAL_RANK", "LOCAL_WORLD_SIZE", "RANK", "WORLD_SIZE", "MASTER_ADDR", "MASTER_PORT",
    "GROUP_RANK", "GROUP_WORLD_SIZE", "ROLE_RANK", "ROLE_WORLD_SIZE",
)
# Above Linux's ephemeral ports, which any connection could take while the engine loads. SGLang also binds the next port.
_PORTS = range(61000, 65000, 2)


class Launch:
    def __init__(self, config: Config, lane: Lane, directory: Path) -> None:
        self.port = _free_port(other_than=lane.master_port)
        self.scratch, files = directory / "scratch", directory / "files"
        for path in (self.scratch / "input", self.scratch / "output", files):
            path.mkdir(parents=True)
        self.model = model = _model_path(config, lane, directory / "models")
        self._values = {
            "port": self.port, "gpus": lane.gpus, "scratch": self.scratch, "files": files,
            "model": os.path.abspath(model) if os.path.exists(model) else model,
            "ready_timeout": math.ceil(config.ready_timeout),
            **_gang_values(lane, self.port),
        }
        self.argv = [self._expand(word) for word in (*config.command, *config.args)]
        self.env = _inherited_environment(lane) | {name: self._expand(value) for name, value in config.env.items()}
        for name, text in config.files.items():
            (files / name).write_text(self._expand(text), encoding="utf-8")

    def clear_scratch(self) -> None:
        """Deletes a video's files. Directories stay, because engines create some of them only at startup."""
        for directory, _, names in os.walk(self.scratch):
            for name in names:
                Path(directory, name).unlink(missing_ok=True)

    def _expand(self, text: str) -> str:
        def value(match: re.Match[str]) -> str:
            if match[1] not in self._values:
                raise ConfigError(f"unknown placeholder {match[0]}; use one of {', '.join(self._values)}")
            if self._values[match[1]] == "":
                raise ConfigError("no weights: push the gang's model to gangd's registry, or set model")
            return str(self._values[match[1]])

        return re.sub(r"(?<!\$)\{([A-Za-z_]+)\}", value, text)


def _gang_values(lane: Lane, api_port: int) -> dict[str, str | int]:
    """The placeholders by which the engines of several members find each other. A lone engine may open a rendezvous too."""
    address = lane.master_address or "127.0.0.1"
    port = lane.master_port or _free_port(other_than=api_port)
    host = f"[{address}]" if ":" in address else address
    return {
        "nodes": lane.members,
        "node_rank": lane.member,
        "gpus_per_node": lane.gpus_per_node,
        "master_addr": address,
        "master_port": port,
        "rendezvous": f"{host}:{port}",
    }


def _model_path(config: Config, lane: Lane, links: Path) -> str:
    """Engines select a model's configuration by its directory's name. Given a digest, they silently use another model's."""
    if config.model and lane.model_name and not lane.model_dir and lane.model_name not in config.model_names:
        raise ConfigError(f"the model {lane.model_name!r} is not in gangd's registry: push it, or add it to model_names if it "
                          "is this file's model")
    if config.published_names is None or not lane.in_registry:
        return lane.model_dir or config.model
    if lane.model_name not in config.published_names:
        raise ConfigError(f'the engine identifies weights by name: set published_names."{lane.model_name}" to the '
                          "Hugging Face name of the model, or of its base model")
    link = links / config.published_names[lane.model_name]
    link.parent.mkdir(parents=True)
    link.symlink_to(lane.model_dir)
    return str(link)


def _free_port(other_than: int) -> int:
    candidates = [port for port in _PORTS if port != other_than]
    random.shuffle(candidates)
    for port in candidates:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise EngineFailed(f"no free port on 127.0.0.1 from {_PORTS.start} to {_PORTS.stop}")


def _inherited_environment(lane: Lane) -> dict[str, str]:
    env = {"PYTHONUNBUFFERED": "1", "DO_NOT_TRACK": "1", "HF_HUB_DISABLE_TELEMETRY": "1"}
    env |= {name: value for name, value in os.environ.items() if name not in _RANK_VARIABLES}
    direct = env.get("no_proxy") or env.get("NO_PROXY") or ""
    if direct != "*":  # engines call their own API to warm up
        env["no_proxy"] = env["NO_PROXY"] = f"{direct},127.0.0.1,localhost".lstrip(",")
    if lane.private_network:
        env |= {"HF_HUB_OFFLINE": "1", "GLOO_SOCKET_IFNAME": "lo", "NCCL_SOCKET_IFNAME": "lo"}
    return env
