"""Makes launchers and JAX join a gang. Every Python process compiles this file, so the work is in other modules."""

import sys

# The module that adapts each launcher, by the launcher's script or module name. See also gangd's package launcher.
ADAPTERS = {
    "torchrun": "for_torchrun",
    "torch.distributed.run": "for_torchrun",
    "torch.distributed.launch": "for_torchrun",
    "deepspeed": "for_deepspeed",
    "ds": "for_deepspeed",
    "deepspeed.launcher.runner": "for_deepspeed",
    "deepspeed.launcher.launch": "for_deepspeed_node",
    "accelerate": "for_accelerate",
    "accelerate-launch": "for_accelerate",
    "accelerate.commands.launch": "for_accelerate",
    "accelerate.commands.accelerate_cli": "for_accelerate",
}


class JaxFinder:
    """An import finder that finds nothing. It registers the gang when JAX imports the first of its cluster types."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name == "jax._src.clusters.ompi_cluster":
            __import__("gangd_launchers.for_jax")


def install() -> None:
    sys.meta_path.insert(0, JaxFinder())
    adapter = ADAPTERS.get(program_name())
    if adapter:
        from .options import intercept

        intercept(adapter)


def program_name() -> str:
    if sys.argv[0] != "-m":
        return sys.argv[0].rpartition("/")[2]
    try:
        with open("/proc/self/cmdline", "rb") as file:
            words = file.read().split(b"\0")[:-1]
    except OSError:
        return ""
    return words[-len(sys.argv)].decode(errors="replace").rpartition("-m")[2]
