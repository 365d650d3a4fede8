"""Reads the runner's environment variables. docs/reference/diffusers.md describes them."""

import os
import sys
from collections.abc import Sequence

OLD_NAMES = {f"GANGRUN_{name}": f"WAN_{name}" for name in ("MODEL", "DEVICE", "VERIFY", "LORA_DIR")}
KNOWN = {
    "MODEL", "MODEL_NAMES", "DEVICE", "LORA_DIR", "VERIFY", "STEP_CACHE", "COMPILE", "ATTENTION_BACKEND",
    "VAE_TILING", "VAE_TILE_FRAMES",
    "COMPARE_OBJECTS", "MAX_HISTORY_MIB", "MAX_CACHE_MIB",  # the library's
}


def setting(name: str, default: str = "") -> str:
    return os.environ.get(name) or os.environ.get(OLD_NAMES.get(name, name)) or default


def require_choice(name: str, value: str, choices: Sequence[str]) -> str:
    if value not in choices:
        names = f"{name} (or {OLD_NAMES[name]})" if name in OLD_NAMES else name
        raise ValueError(f"{names} must be one of {', '.join(choices)}, not {value!r}")
    return value


def warn_of_unknown_settings() -> None:
    for name in sorted(os.environ):
        if name.startswith("GANGRUN_") and name.removeprefix("GANGRUN_") not in KNOWN:
            print(f"gangrun: warning: unknown setting {name}", file=sys.stderr, flush=True)
