"""Adapts `accelerate launch`. Its options take precedence over its config file, so setting them covers both."""

from __future__ import annotations

import argparse
import os
from typing import Any

from .gang import Gang, find_gang, free_port, refuse_in_worker, runs_alone, workers_per_node
from .options import Options

MARKER = "num_machines"

RENDEZVOUS_OPTIONS = ("num_machines", "machine_rank", "main_process_ip", "main_process_port")
# Each of these options selects a launcher that starts several workers.
DISTRIBUTED_OPTIONS = ("multi_gpu", "use_deepspeed", "use_fsdp", "use_megatron_lm")


def adapt(options: Options) -> None:
    refuse_in_worker("accelerate launch")
    args = options.values
    gang = find_gang()
    if gang is None and not runs_alone():  # the user's own PET_ variables apply
        return
    # Accelerate passes these on to torchrun's code, in place of the PET_ variables. It sets them itself for several nodes.
    vars(args).update(nnodes="1", node_rank=0, master_addr="127.0.0.1", rdzv_endpoint="")
    config = load_config(args)
    machines = args.num_machines or getattr(config, "num_machines", 1)
    if gang and gang.optional and any(getattr(args, name) is not None for name in RENDEZVOUS_OPTIONS):
        gang = None

    if machines > 1 and (gang is None or describes_nodes(args, config)):
        return
    if gang is None:
        args.main_process_port = free_port()
        return
    processes = args.num_processes or getattr(config, "num_processes", 0)
    workers = workers_per_node(processes // machines)
    join(args, gang, workers)
    start_workers(args, config)
    gang.announce("accelerate", workers)


def load_config(args: argparse.Namespace) -> Any:
    """Returns the config file that Accelerate is going to read, or None."""
    from accelerate.commands.config import default_config_file, load_config_from_file

    if args.config_file is None and (args.cpu or not os.path.isfile(default_config_file)):
        return None
    return load_config_from_file(args.config_file)


def describes_nodes(args: argparse.Namespace, config: Any) -> bool:
    """Reports whether the user tells this node its rank, or has a host file from which one node starts the others."""
    deepspeed_config = getattr(config, "deepspeed_config", None) or {}
    mpirun_config = getattr(config, "mpirun_config", None) or {}
    hostfiles = (
        args.deepspeed_hostfile,
        deepspeed_config.get("deepspeed_hostfile"),
        getattr(args, "mpirun_hostfile", None),
        mpirun_config.get("mpirun_hostfile"),
    )
    return args.machine_rank is not None or any(hostfiles)


def join(args: argparse.Namespace, gang: Gang, workers: int) -> None:
    args.num_machines = gang.members
    args.num_processes = gang.members * workers
    args.machine_rank = gang.member
    args.main_process_ip = gang.address
    args.main_process_port = gang.port
    args.rdzv_backend = "static"
    args.deepspeed_multinode_launcher = "standard"  # the others use SSH
    # The sections of a config file replace every option that is not in this set.
    args.nondefault = {"deepspeed_multinode_launcher", *getattr(args, "nondefault", ())}


def start_workers(args: argparse.Namespace, config: Any) -> None:
    """Selects the launcher for several GPUs where Accelerate would run the script just once."""
    if any(getattr(args, name) for name in DISTRIBUTED_OPTIONS):
        return
    if args.cpu or getattr(config, "use_cpu", False):
        os.environ["ACCELERATE_USE_CPU"] = "true"
    if args.cpu or getattr(config, "distributed_type", "NO") in ("NO", "MULTI_CPU"):
        args.cpu = False
        args.multi_gpu = True
