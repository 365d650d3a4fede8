"""Submits runs."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal

from . import _cli
from ._errors import UsageError
from ._options import Duration, StrPath, Value, duration, each, flags, indexes, joined, pairs, size, text
from ._runs import Run


def run(
    command: Sequence[Value],
    *,
    gpus: int | None = None,
    nodes: int | str | Iterable[str] | None = None,
    gpus_per_node: int | None = None,
    processes: Literal["node", "gpu"] | None = None,
    gpu: str | None = None,
    gpu_memory: str | float | None = None,
    memory: str | float | None = None,
    cpu: int | None = None,
    project: StrPath | Literal[False] | None = None,
    include: StrPath | Iterable[StrPath] | None = None,
    work_dir: StrPath | None = None,
    setup: str | Iterable[str] | None = None,
    image: str | None = None,
    image_auth: str | tuple[str, str] | None = None,
    model: str | None = None,
    volumes: Mapping[str, StrPath] | Iterable[str] | None = None,
    env: Mapping[str, Value] | Iterable[str] | None = None,
    secret_env: Mapping[str, str] | Iterable[str] | None = None,
    checkpoint: bool = False,
    infra_retries: int | None = None,
    max_run: Duration | None = None,
    estimate: Duration | None = None,
    array: str | int | Iterable[int] | None = None,
    after: Run | str | Iterable[Run | str] | None = None,
    after_any: Run | str | Iterable[Run | str] | None = None,
    inputs: Mapping[str, Run | str] | None = None,
    name: str | None = None,
    labels: Mapping[str, Value] | None = None,
    tier: str | None = None,
    tenant: str | None = None,
    template: str | None = None,
    address: str | None = None,
) -> Run:
    """Upload the current directory, submit a command, and return as soon as the run is accepted.

    The keywords are the options of "gangd run", and None selects an option's default. These take Python values:

    Args:
        command: The program and its arguments, which may be paths and numbers. No shell interprets them.
        nodes: The number of nodes, or their names.
        gpu_memory, memory: A size such as "80GB", or a number of bytes.
        project: The directory to upload. False uploads nothing.
        image_auth: A user and a password, or only a user if the password is in GANGD_IMAGE_PASSWORD.
        volumes: Destinations by host volume, such as {"datasets": "/data", "scratch": "/scratch:rw"}.
        env, secret_env: Values by name, or the names of your own variables to copy. gangd never shows a secret.
        max_run, estimate: A timedelta, a number of seconds, or a duration such as "2h".
        array: Indexes such as range(10) or "0-99%10", or their count. Run.elements then has a run for each.
        after, after_any: Runs that must first succeed, or end in any state.
        inputs: Runs by name, whose output the program gets in $GANGD_INPUT_DIR/NAME.
        address: The URL of a gangd agent, instead of GANGD_ADDR.

    Raises:
        Refused: The cluster cannot run it, or the project cannot be uploaded.
        UsageError: An option is invalid.
    """
    if isinstance(command, (str, bytes)):
        raise TypeError('command is a list, such as ["python", "train.py"] or ["sh", "-c", "..."]')
    secret_names, variables = _secrets(secret_env)
    if image_auth is not None and not isinstance(image_auth, str):
        image_auth, password = image_auth
        variables["GANGD_IMAGE_PASSWORD"] = password
    options = {
        "gpus": gpus,
        "nodes": joined(nodes),
        "gpus-per-node": gpus_per_node,
        "processes": processes,
        "gpu": gpu,
        "gpu-memory": size("gpu_memory", gpu_memory),
        "memory": size("memory", memory),
        "cpu": cpu,
        "project": "" if project is False else project and os.path.expanduser(text(project)),
        "include": include,
        "work-dir": work_dir,
        "setup": setup,
        "image": image,
        "image-auth": image_auth,
        "model": model,
        "volume": pairs(volumes, ":"),
        "env": pairs(env),
        "secret-env": secret_names,
        "checkpoint": bool(checkpoint),
        "infra-retries": infra_retries,
        "max-run": duration(max_run),
        "estimate": duration(estimate),
        "array": indexes(array),
        "after": map(_reference, each(after)),
        "after-any": map(_reference, each(after_any)),
        "input": pairs({key: _reference(source) for key, source in (inputs or {}).items()}),
        "name": name,
        "label": pairs(labels),
        "tier": tier,
        "tenant": tenant,
        "template": template,
    }
    address = _cli.resolve_address(address)
    arguments = ["run", "-detach", "-json", *flags(options), "--", *map(text, command)]
    gangs = json.loads(_cli.call(address, arguments, variables))["gangs"]
    if "array" in gangs[0]:
        return Run({"id": gangs[0]["array"]["id"], "gangs": gangs}, address)
    return Run(gangs[0], address)


def _reference(earlier: object) -> str:
    """Return the ID of a run. An ID or a name stays as it is."""
    return earlier.id if isinstance(earlier, Run) else text(earlier)


def _secrets(secret_env: Mapping[str, str] | Iterable[str] | None) -> tuple[list[str], dict[str, str]]:
    """Return the names of the secrets, and the variables that pass their values. Any user can read a command line."""
    names = [text(name) for name in each(secret_env)]
    if not all(name.isidentifier() for name in names):
        raise UsageError('secret_env takes names, or a mapping such as {"HF_TOKEN": token}', "invalid_parameter")
    if not isinstance(secret_env, Mapping):
        return names, {}
    if not all(secret_env.values()):  # the CLI would fall back on the variable of the same name
        raise UsageError("a value of secret_env is empty", "invalid_parameter")
    return names, {f"GANGD_ENV_{name}": text(value) for name, value in secret_env.items()}
