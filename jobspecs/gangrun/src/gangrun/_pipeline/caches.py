"""Saves and restores diffusers' step caches, which carry a model's results from one step to the next."""

from __future__ import annotations

import dataclasses
import math
import os
import sys
from typing import Any

from .._attempt import Attempt
from .._errors import Error
from .._settings import MIB, limit

# The modules whose hooks are known to keep all their state in a StateManager, or before diffusers had one, in `state`.
SUPPORTED = {f"diffusers.hooks.{name}" for name in (
    "faster_cache", "first_block_cache", "mag_cache", "pyramid_attention_broadcast", "sea_cache", "taylorseer_cache",
)}
MEMO = "diffusers.hooks.text_kv_cache"  # recomputed exactly, and keyed by addresses
SETTING = "GANGRUN_MAX_CACHE_MIB"


def save(pipe: Any, attempt: Attempt) -> dict[str, Any] | None:
    """Returns the state of a pipeline's caches, if it has any. Raises TypeError if it cannot be saved."""
    hooks = _hooks(pipe)
    if not hooks:
        return None
    if attempt.world > 1 and attempt.resume_shards == "any":
        raise TypeError('each rank has a step cache of its own: pass resume_shards="own" to serve')
    states = {}
    for name, hook in hooks.items():
        if type(hook).__module__ not in SUPPORTED or not (hasattr(hook, "state_manager") or hasattr(hook, "state")):
            raise TypeError(f"the step cache {name} cannot be saved")
        contexts = hook.state_manager._state_cache if hasattr(hook, "state_manager") else {"": hook.state}
        states[name] = {context: vars(state) for context, state in contexts.items()}
    if (size := _bytes(states) * int(os.environ.get("LOCAL_WORLD_SIZE") or 1)) > limit(SETTING) * MIB:
        raise TypeError(f"the lane's step caches hold {math.ceil(size / MIB)} MiB, more than {SETTING} ({limit(SETTING)})")
    return {"settings": _settings(hooks), "place": (attempt.rank, attempt.world), "states": states}


def restore(pipe: Any, attempt: Attempt, saved: dict[str, Any] | None) -> None:
    hooks = _hooks(pipe)
    if _settings(hooks) != (saved["settings"] if saved else {}):
        raise Error("bad_checkpoint", "the checkpoint was written with other step cache settings")
    if not saved:
        return
    rank, world = saved["place"]
    if (rank, world) != (attempt.rank, attempt.world):  # a cache holds its rank's share of the tokens
        raise Error("bad_checkpoint", f"the checkpoint has the step cache of rank {rank} of {world}, not of rank {attempt.rank} "
                                      f"of {attempt.world}")
    for name, contexts in saved["states"].items():
        for context, attributes in contexts.items():
            if manager := getattr(hooks[name], "state_manager", None):
                state = manager._state_cache[context] = manager._state_cls(*manager._init_args, **manager._init_kwargs)
            else:
                state = hooks[name].state
            if vars(state).keys() - attributes.keys():
                raise Error("bad_checkpoint", "the checkpoint's step cache is from another version of diffusers")
            vars(state).update(attributes)


def _hooks(pipe: Any) -> dict[str, Any]:
    found = {}
    for component, model in vars(pipe).items():
        for path, module in model.named_modules(prefix=component) if hasattr(model, "named_modules") else ():
            registry = vars(module).get("_diffusers_hook")
            for name, hook in registry.hooks.items() if registry else ():
                if hook._is_stateful and type(hook).__module__ != MEMO:
                    found[f"{name} of {path}"] = hook
    return found


def _settings(hooks: dict[str, Any]) -> dict[str, str]:
    return {name: repr(_plain(vars(hook))) for name, hook in hooks.items()}


def _plain(value: Any) -> Any:
    """Returns what is comparable between processes in a hook's configuration."""
    if hasattr(value, "_state_cache"):
        value = (value._init_args, value._init_kwargs)
    elif dataclasses.is_dataclass(value):
        value = vars(value)
    if isinstance(value, dict):
        return sorted((str(name), _plain(member)) for name, member in value.items() if not str(name).startswith("_"))
    if isinstance(value, (list, tuple)):
        return [_plain(member) for member in value]
    if hasattr(value, "tolist"):
        return value.tolist()
    return value if isinstance(value, (int, float, str, sys.modules["torch"].dtype)) else None


def _bytes(value: Any) -> int:
    if isinstance(value, (dict, list, tuple)):
        return sum(map(_bytes, value.values() if isinstance(value, dict) else value))
    return getattr(value, "nbytes", 0)
