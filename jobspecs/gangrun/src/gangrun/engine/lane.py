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
    gpus: int
    model_dir: str
    model_name: str
    in_registry: bool
    stop_seconds: float

    @classmethod
    def from_environment(cls, env: Mapping[str, str]) -> "Lane":
        return cls(
            has_keeper=bool(env.get("GANGD_RUNNER_SOCKET")),
            private_network=env.get("GANGD_PRIVATE_NETWORK") == "1",
            ranks=int(env.get("LOCAL_WORLD_SIZE") or 1),
            gpus=int(env.get("GANGD_GPUS_PER_NODE") or len(env.get("CUDA_VISIBLE_DEVICES", "").split(","))),
            model_dir=env.get("GANGD_MODEL_DIR", ""),
            model_name=env.get("GANGD_MODEL", ""),
            in_registry=bool(env.get("GANGD_MODEL_VERSION")),
            stop_seconds=int(env.get("GANGD_STOP_TIMEOUT_MS") or 700) / 1000,
        )

    @property
    def abort_seconds(self) -> float:
        """The engine's part of stop_timeout. The rest is for cleaning up and answering."""
        return self.stop_seconds - min(1, self.stop_seconds / 5)

    def check(self, config: Config) -> None:
        """Raises ConfigError if the engine must not start here."""
        if self.ranks > 1:
            raise ConfigError('an engine starts its own workers: set processes = "node" in the template')
        if self.has_keeper and not self.private_network and not config.allow_shared_network:
            raise ConfigError("other jobs on the node could use the engine's ports: set private_network = true in the "
                              "template, or allow_shared_network = true in this file if you trust them all")
