"""Reads and validates an engine's configuration file. docs/reference/engine-adapter.md describes the settings."""

import codecs
import re
from pathlib import Path
from typing import Annotated, Any, Literal

import jmespath
import tomli
from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, JsonValue, ValidationError, model_validator

from .errors import ConfigError
from .presets import PRESETS

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
_DURATION_PART = r"(\d+(?:\.\d+)?)(ms|s|m|h)"


def _seconds(value: Any) -> float:
    if not isinstance(value, str) or not re.fullmatch(f"(?:{_DURATION_PART})+", value):
        raise ValueError(f'must be a duration such as "90s" or "1h30m", not {value!r}')
    return sum(float(number) * _UNITS[unit] for number, unit in re.findall(_DURATION_PART, value))


def _route(value: str) -> str:
    if value and not re.fullmatch(r"(GET|POST|PUT|PATCH|DELETE) /(?!/)([^\s{}]|\{id\})*", value):
        raise ValueError(f'must be a method and a path, such as "GET /jobs/{{id}}", not {value!r}')
    return value


def _expression(value: str) -> str:
    if value:
        jmespath.compile(value)  # its errors are ValueErrors
    return value


Duration = Annotated[float, BeforeValidator(_seconds), Field(gt=0)]
Route = Annotated[str, AfterValidator(_route)]
Expression = Annotated[str, AfterValidator(_expression)]
Name = Annotated[str, Field(min_length=1)]
Names = Annotated[list[Name], BeforeValidator(lambda value: [value] if isinstance(value, str) else value)]


class _Table(BaseModel):
    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)


class Api(_Table):
    """An API that returns a video, or a job to poll. An empty string turns a preset's setting off."""

    submit: Route = Field(min_length=1)
    encoding: Literal["json", "form"] = "json"
    images: Literal["data_url", "base64", "path"] = "data_url"
    status: Route = ""
    content: Route = ""
    delete: Route = ""
    abort: Route = ""
    barrier: Route = ""
    barrier_error: str = ""
    id: Expression = Field("id", min_length=1)
    state: Expression = Field("status", min_length=1)
    error: Expression = Field("error.message || error || detail[].join(': ', [to_string(loc), msg]) || detail", min_length=1)
    progress: Expression = ""
    progress_max: float = Field(100, gt=0)
    queued: Names = ["queued"]
    running: Names = ["in_progress"]
    completed: Names = ["completed"]
    failed: Names = ["failed"]
    cancelled: Names = ["cancelled"]

    @model_validator(mode="after")
    def _check(self) -> "Api":
        needs = {"status": "content", "barrier": "abort"} | dict.fromkeys(("content", "delete", "abort", "progress"), "status")
        for setting, needed in needs.items():
            if getattr(self, setting) and not getattr(self, needed):
                raise ValueError(f"{setting} requires {needed}")
        return self


class Config(_Table):
    command: list[str] = Field(min_length=1)
    args: list[str] = []
    env: dict[str, str] = {}
    files: dict[Annotated[str, Field(pattern=r"^\w[\w.-]*$")], str] = {}
    model: str = ""
    model_names: Names = []
    published_names: dict[str, Annotated[str, Field(pattern=r"^\w[\w.-]*(/\w[\w.-]*)?$")]] | None = None
    max_gpus: int | None = Field(None, ge=1)
    health: Route = Field("GET /health", min_length=1)
    allow_shared_network: bool = False
    log_requests: bool = False

    api: Api | None = None
    workflow: str = ""
    fields: dict[str, Names]
    inputs: dict[str, Names] = {}
    constants: dict[str, JsonValue] = {}
    signed_seed: bool = False
    max_prompt_tokens: int | None = Field(None, ge=1)
    refusals: re.Pattern[str] | None = None

    size_multiple: int = Field(1, ge=1)
    frame_stride: int = Field(1, ge=1)
    color_matrix: Literal["bt601", "bt709"] = "bt601"

    estimate: Duration = 300
    ready_timeout: Duration = 3600
    video_timeout: Duration = 7200

    def mentions(self, placeholder: str) -> bool:
        texts = (*self.command, *self.args, *self.env.values(), *self.files.values())
        return any("{" + placeholder + "}" in text for text in texts)

    @model_validator(mode="after")
    def _check(self) -> "Config":
        if bool(self.api) == bool(self.workflow):
            raise ValueError("set either workflow, for ComfyUI, or an [api] table or a preset that has one")
        if self.workflow and self.constants:
            raise ValueError("constants does not apply to a workflow; set the values in the workflow")
        if not self.mentions("port"):
            raise ValueError("set preset, or pass {port} to the engine in command, env or files")
        targets = [target for names in (*self.fields.values(), *self.inputs.values()) for target in names]
        for target in targets:
            if sum(f"{other}.".startswith(f"{target}.") for other in targets) > 1:
                raise ValueError(f"several fields or inputs set {target!r}")
        return self


def read_text(path: Path) -> str:
    """Reads UTF-8, or the UTF-16 that PowerShell writes."""
    try:
        data = path.read_bytes()
        return data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except OSError as e:
        raise ConfigError(f"cannot read {path}: {e.strerror}") from None
    except UnicodeError as e:
        raise ConfigError(f"save {path} as UTF-8: {e}") from None


def read_config(path: Path) -> Config:
    """Lays the file over its preset. Tables are merged, and other values replaced."""
    try:
        given = tomli.loads(read_text(path))
    except tomli.TOMLDecodeError as e:
        raise ConfigError(f"invalid TOML: {e}") from None
    name = given.pop("preset", None)
    if name not in (None, *PRESETS):
        raise ConfigError(f"preset must be one of {', '.join(PRESETS)}, not {name!r}")
    for key, default in PRESETS.get(name, {}).items():
        value = given.setdefault(key, default)
        if isinstance(default, dict) and isinstance(value, dict):
            given[key] = default | value
    try:
        config = Config.model_validate(given)
    except ValidationError as e:
        raise ConfigError("; ".join(map(_describe, e.errors()))) from None
    return config.model_copy(update={"workflow": str(path.parent / config.workflow)}) if config.workflow else config


def _describe(error: Any) -> str:
    where = ".".join(map(str, error["loc"]))
    what = {"extra_forbidden": "unknown setting", "missing": "required"}.get(error["type"], error["msg"])
    return (f"{where}: " if where else "") + what.removeprefix("Value error, ")
