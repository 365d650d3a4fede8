"""What the keeper tells the adapter about its lane."""

from collections.abc import Mapping
from dataclasses import dataclass

from .config import Config
from .errors import ConfigError


@dataclass(frozen=True)
class Lane:
    has_keeper: bool
    private_network: bool
    ranks: int
    gpus_per_node: int
    # Without load_together in the template, the lane is member 0 of 1, and has no master.
    member: int
    members: int
    master_address: str
    master_port: int
    model_dir: str
    model_name: str
    in_registry: bool
    stop_seconds: float

    @classmethod
    def from_environment(cls, env: Mapping[str, str]) -> "Lane":
        has_keeper = bool(env.get("GANGD_RUNNER_SOCKET"))
        gang = env if has_keeper and env.get("GROUP_WORLD_SIZE") else {}
        return cls(
            has_keeper=has_keeper,
            private_network=env.get("GANGD_PRIVATE_NETWORK") == "1",
            ranks=int(env.get("LOCAL_WORLD_SIZE") or 1),
            gpus_per_node=int(env.get("GANGD_GPUS_PER_NODE") or len(env.get("CUDA_VISIBLE_DEVICES", "").split(","))),
            member=int(gang.get("GROUP_RANK", 0)),
            members=int(gang.get("GROUP_WORLD_SIZE", 1)),
            master_address=gang.get("MASTER_ADDR", ""),
            master_port=int(gang.get("MASTER_PORT", 0)),
            model_dir=env.get("GANGD_MODEL_DIR", ""),
            model_name=env.get("GANGD_MODEL", ""),
            in_registry=bool(env.get("GANGD_MODEL_VERSION")),
            stop_seconds=int(env.get("GANGD_STOP_TIMEOUT_MS") or 700) / 1000,
        )

    @property
    def gpus(self) -> int:
        return self.members * self.gpus_per_node

    @property
    def abort_seconds(self) -> float:
        """The engine's part of stop_timeout. The rest is for cleaning up and answering."""
        return self.stop_seconds - min(1, self.stop_seconds / 5)

    def check(self, config: Config) -> None:
        """Raises ConfigError if the engine must not start here."""
        if self.ranks > 1:
            raise ConfigError('an engine starts its own workers: set processes = "node" in the template')
        has_rendezvous = config.mentions("rendezvous") or config.mentions("master_addr")
        if self.members > 1 and not (config.mentions("node_rank") and has_rendezvous):
            raise ConfigError(f"the gang has {self.members} members, whose engines must find each other: "
                              "pass {node_rank}, and {rendezvous} or {master_addr}, in command, env or files")
        if self.has_keeper and config.mentions("node_rank") and not self.master_port:
            raise ConfigError("the engine is configured for several nodes: set load_together = true in the template")
        if self.has_keeper and not self.private_network and not config.allow_shared_network:
            raise ConfigError("other jobs on the node could use the engine's ports: set private_network = true in the "
                              "template, or allow_shared_network = true in this file if you trust them all")
