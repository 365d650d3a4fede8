"""Lets jax.distributed.initialize() find the gang, as it finds a Slurm job. Defining the class registers it."""

from __future__ import annotations

import os

from jax._src.clusters.cluster import ClusterEnv

VARIABLES = ("MASTER_ADDR", "MASTER_PORT", "GROUP_RANK", "GROUP_WORLD_SIZE")


def has_process_per_gpu() -> bool:
    return os.environ.get("LOCAL_WORLD_SIZE", "1") != "1" and "LOCAL_RANK" in os.environ


class GangCluster(ClusterEnv):
    name = "gangd"

    @classmethod
    def is_env_present(cls) -> bool:
        # JAX has its own support for the processes of mpirun.
        return all(name in os.environ for name in VARIABLES) and "OMPI_COMM_WORLD_SIZE" not in os.environ

    @classmethod
    def get_coordinator_address(cls, timeout_secs: int | None = None, override_coordinator_port: str | None = None) -> str:
        host = os.environ["MASTER_ADDR"]
        port = override_coordinator_port or os.environ["MASTER_PORT"]
        return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

    @classmethod
    def get_process_count(cls) -> int:
        return int(os.environ["WORLD_SIZE" if has_process_per_gpu() else "GROUP_WORLD_SIZE"])

    @classmethod
    def get_process_id(cls) -> int:
        return int(os.environ["RANK" if has_process_per_gpu() else "GROUP_RANK"])

    @classmethod
    def get_local_process_id(cls) -> int | None:
        """Returns the only GPU that the process should use, or None for all."""
        return int(os.environ["LOCAL_RANK"]) if has_process_per_gpu() else None
