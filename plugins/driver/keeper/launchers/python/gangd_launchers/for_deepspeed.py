"""Adapts the command `deepspeed`, which reads no variables. Each member starts its own workers, without SSH."""

from __future__ import annotations

import argparse
import atexit
import os
import sys
import tempfile

from .gang import find_gang, free_port, refuse_in_worker, workers_per_node
from .options import Options

MARKER = "user_script"


def adapt(options: Options) -> None:
    refuse_in_worker("deepspeed")
    args = options.values
    gang = find_gang()
    if os.path.isfile(args.hostfile):  # the user describes the nodes
        return
    if gang and gang.optional and options.given("num_nodes", "node_rank", "master_addr", "master_port", "include", "exclude"):
        gang = None
    supports_no_ssh = hasattr(args, "no_ssh")

    if gang is None:
        args.master_port = free_port()
        if supports_no_ssh and not (args.include or args.exclude or args.num_nodes > 1):
            # Without a host file, --num_gpus would select the node's first GPUs, and not the gang's.
            workers = args.num_gpus if args.num_gpus > 0 else workers_per_node()
            describe_nodes(args, members=1, member=0, address="127.0.0.1", workers=workers)
        return

    if not supports_no_ssh:
        sys.exit("gangd: joining several nodes needs DeepSpeed 0.14.5 or newer; upgrade it, or use -processes gpu in its place")
    workers = workers_per_node(requested_workers(args))
    args.master_port = gang.port
    describe_nodes(args, gang.members, gang.member, gang.address, workers)
    gang.announce("deepspeed", workers)


def requested_workers(args: argparse.Namespace) -> int:
    """Returns how many GPUs of one machine the options select, as in --include localhost:0,1. It is -1 for all."""
    if ":" in args.include:
        return args.include.partition("@")[0].count(",") + 1
    if ":" in args.exclude:
        return workers_per_node() - args.exclude.partition("@")[0].count(",") - 1
    return args.num_gpus


def describe_nodes(args: argparse.Namespace, members: int, member: int, address: str, workers: int) -> None:
    # With --no_ssh, the hosts' names only have to differ. Their addresses do not if members share a node.
    with tempfile.NamedTemporaryFile("w", prefix="gangd-hostfile-", delete=False) as file:
        file.writelines(f"member-{n} slots={workers}\n" for n in range(members))
    atexit.register(os.remove, file.name)
    args.hostfile = file.name
    args.no_ssh = True
    args.node_rank = member
    args.master_addr = address
    args.num_nodes = -1
    args.num_gpus = -1
    args.include = ""
    args.exclude = ""
