"""Adapts torchrun. The PET_ variables already join the gang, so this handles the options that contradict them."""

from __future__ import annotations

import os
import sys

from .gang import ALONE_HINT, OUTER_LAUNCHER, find_gang, free_port, refuse_in_worker, runs_alone, workers_per_node
from .options import Options

MARKER = "training_script"
LOOPBACK = ("localhost", "127.0.0.1")

# torchrun's own defaults for the options that gangd's variables set.
DEFAULTS = {"nnodes": "1", "node_rank": 0, "master_addr": "127.0.0.1", "master_port": 29500, "rdzv_endpoint": ""}


def adapt(options: Options) -> None:
    refuse_in_worker("torchrun")
    args = options.values
    gang = find_gang()
    given = options.given(*DEFAULTS, "standalone", "rdzv_backend")
    fewest = args.nnodes.partition(":")[0]
    nodes = args.nnodes.rpartition(":")[2]

    if gang is None:
        if runs_alone() and has_gang_defaults():
            restore_defaults(options, given)
    elif gang.optional and (given - {"nnodes"} or args.standalone or nodes != str(gang.members)):
        restore_defaults(options, given)
    elif args.standalone or nodes == "1":
        option = "--standalone" if args.standalone else "--nnodes=1"
        sys.exit(f"gangd: torchrun {option} cannot join several nodes; omit {option}. {ALONE_HINT}")
    elif fewest.isdigit() and int(fewest) > gang.members and not has_own_address(options):
        sys.exit(f"gangd: torchrun --nnodes={args.nnodes} would hang on {gang.members} nodes; omit --nnodes")
    elif nodes != str(gang.members):
        restore_defaults(options, given | {"node_rank", "master_addr", "master_port"})
    else:
        if not gang.optional and not has_own_address(options):
            args.node_rank = gang.member  # a script for one machine may give each member the rank 0
            args.master_addr = gang.address
        if args.rdzv_endpoint.partition(":")[0] in LOOPBACK:
            args.rdzv_endpoint = os.environ.get("PET_RDZV_ENDPOINT", args.rdzv_endpoint)
        if "PET_NPROC_PER_NODE" not in os.environ and gang.optional and not options.given("nproc_per_node"):
            args.nproc_per_node = str(workers_per_node())


def has_own_address(options: Options) -> bool:
    """Reports whether the command line names a rendezvous that other nodes can reach."""
    addresses = (getattr(options.values, name) for name in options.given("master_addr", "rdzv_endpoint"))
    return any(address.partition(":")[0] not in LOOPBACK for address in addresses)


def has_gang_defaults() -> bool:
    """Reports whether the variables point to a rendezvous that a launch on this node alone must not use."""
    env = os.environ
    is_only_launch = env.get("GROUP_WORLD_SIZE") == "1" and OUTER_LAUNCHER not in env
    return "PET_RDZV_BACKEND" not in env and "PET_MASTER_PORT" in env and not is_only_launch


def restore_defaults(options: Options, given: set[str]) -> None:
    """Undoes gangd's variables, so that the command line means what it means outside a gang."""
    args = options.values
    for name in DEFAULTS.keys() - given:
        setattr(args, name, DEFAULTS[name])
    if args.nnodes == "1" and "master_port" not in given:
        args.master_port = free_port()
