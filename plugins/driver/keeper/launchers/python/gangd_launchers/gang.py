"""Describes the gang to the adapters. The source is the PET_ variables, which are torchrun's defaults."""

from __future__ import annotations

import os
import socket
import sys
from dataclasses import dataclass

# OUTER_LAUNCHER is set for the processes that a launcher starts. A launcher among them must not join the gang again.
OUTER_LAUNCHER = "GANGD_LAUNCHER"
ALONE_HINT = "To run it on this node alone, set PET_NNODES=1"


@dataclass(frozen=True)
class Gang:
    """A gang of several members that a launcher should join."""

    members: int
    member: int
    address: str
    port: int
    # optional is true without spawns_workers. A launcher that has rendezvous options of its own is then left alone.
    optional: bool

    def announce(self, launcher: str, workers: int) -> None:
        """Tells the user the shape of the launch, because it replaces options that were written for one machine."""
        if self.member == 0:
            print(f"gangd: {launcher} joins {self.members} nodes, with {workers * self.members} workers in all", file=sys.stderr)


def find_gang() -> Gang | None:
    """Returns None if the launcher runs alone, or if the user has changed the variables."""
    env = os.environ
    fewest, _, most = env.get("PET_NNODES", "1").rpartition(":")
    if runs_alone() or most != env.get("GROUP_WORLD_SIZE"):
        return None
    if fewest and "PET_RDZV_ENDPOINT" not in env:  # the range is the user's
        return None
    try:
        return Gang(int(most), int(env["PET_NODE_RANK"]), env["PET_MASTER_ADDR"], int(env["PET_MASTER_PORT"]), bool(fewest))
    except (KeyError, ValueError):
        return None


def runs_alone() -> bool:
    """Reports whether a launch is for this node only: by request, in a gang of one member, or within another launcher."""
    return os.environ.get("PET_NNODES", "1") == "1" or OUTER_LAUNCHER in os.environ


def refuse_in_worker(launcher: str) -> None:
    """Exits if gangd has started one process for each GPU, and this launcher is one of them."""
    env = os.environ
    started_by_gangd = env.get("TORCHELASTIC_RUN_ID", "") == env.get("GANGD_GANG_ID")
    has_siblings = env.get("LOCAL_WORLD_SIZE", "1") != "1"
    if started_by_gangd and has_siblings and "PET_NNODES" not in env and OUTER_LAUNCHER not in env:
        sys.exit(
            f"gangd: -processes gpu replaces {launcher}, and both together would train a separate copy on each GPU; "
            f"omit one of them. {ALONE_HINT}"
        )


def visible_gpus() -> list[str]:
    return [gpu for gpu in os.environ.get("CUDA_VISIBLE_DEVICES", "").split(",") if gpu]


def workers_per_node(requested: int | None = None) -> int:
    """Returns one worker for each GPU, or fewer if that is requested."""
    gpus = len(visible_gpus()) or int(os.environ.get("GANGD_GPUS_PER_NODE", "1"))
    return requested if requested and 0 < requested < gpus else gpus


def free_port() -> int:
    """Returns a port for a launch on one node. A fixed port would clash with other gangs on the node."""
    with socket.socket() as probe:
        probe.bind(("", 0))
        return probe.getsockname()[1]
