"""Supervises one engine for the life of a lane. Whenever a run ends, the engine is either idle or dead."""

import asyncio
import contextlib
import math
import os
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Protocol

import aiohttp

import gangrun

from .client import POLL_SECONDS, Client, connect
from .comfyui import ComfyDialect
from .config import Config
from .errors import ConfigError, EngineFailed, JobFailed, MemberLost, Refused, UsageError
from .lane import Lane
from .launch import Launch
from .log import EngineLog, redact
from .members import Workers, follow
from .notices import unused_inputs
from .process import EngineProcess
from .progress import Progress
from .prompts import PromptLimit
from .request import Request, Shape, build_request
from .rest import RestDialect
from .video import conform
from .workflow import Workflow

_WATCH_SECONDS = 1
_UNHEALTHY_CHECKS = 3
_MEMBER_0_SECONDS = 15  # for it to report the same invalid command line. An exit before that would count as a node's fault.
_REMEMBERED_SHAPES = 1024


class Dialect(Protocol):
    reports_progress: bool

    async def generate(self, client: Client, request: Request, progress: Progress, path: Path) -> None:
        """Writes the video to path, unless it is cancelled. It may return or raise Refused only once the engine is idle."""


class Adapter:
    def __init__(self, config: Config, lane: Lane, resources: contextlib.ExitStack) -> None:
        """Starts the engine. Member 0, which alone serves the API, waits until it is healthy. Closing `resources` kills it."""
        lane.check(config)
        self._config, self._lane = config, lane
        self._dialect: Dialect = RestDialect(config.api, config.constants) if config.api else ComfyDialect(Workflow(config))
        self._durations: dict[tuple[Shape, int], float] = {}
        self._workers = Workers()
        self._in_use = threading.Lock()
        self._fault: EngineFailed | None = None
        self._directory = tempfile.TemporaryDirectory(prefix="gangrun-engine-")
        self._launch = Launch(config, lane, Path(resources.enter_context(self._directory)))
        self._log = EngineLog(relay_all=config.log_requests or not lane.has_keeper)
        self._process = EngineProcess(self._launch.argv, self._launch.env, self._log.sink.fileno())
        resources.callback(self._close)
        try:
            if lane.member == 0:
                self._prompt_limit = PromptLimit(config.max_prompt_tokens, self._launch.model)
                asyncio.run(self._await_ready())
        except UsageError as e:
            self._close()
            raise ConfigError(f"command: {e}: {self._log.last_startup_line}") from None
        except Exception:
            self._close()  # its last output belongs before the error
            raise
        threading.Thread(target=self._watch, daemon=True).start()

    def render(self, run: gangrun.Run) -> str | None:
        texts = [value for value in run.params.values() if isinstance(value, str)]
        with run.uninterrupted(), self._in_use:
            try:
                self._check_size(run)
                if self._lane.member == 0:
                    return self._render(run)
                self._log.begin_video()
                follow(run, self._lane, self._check_engine)
                return None
            except Refused as e:
                raise gangrun.Error("bad_params", redact(str(e), texts)) from None
            except Exception as e:
                self._process.kill()
                self._log.print_failure(texts)
                why = redact(str(e) if isinstance(e, EngineFailed | ConfigError) else f"{type(e).__name__}: {e}", texts)
                run.retire(why)
                if isinstance(e, ConfigError):
                    raise gangrun.Error("engine_config", why) from None
                raise gangrun.Error("peer_lost" if isinstance(e, MemberLost) else "engine_failed", why, retryable=True) from None
            finally:
                self._launch.clear_scratch()

    def _check_size(self, run: gangrun.Run) -> None:
        lane = self._lane
        if run.world != lane.members:
            raise Refused(f"the gang has {run.world} members, but the engine was started on {lane.members}; request at most "
                          "one node's GPUs, or set load_together = true in the template")
        if self._config.max_gpus and lane.has_keeper and lane.gpus > self._config.max_gpus:
            raise Refused(f"the gang has {lane.gpus} GPUs, but the engine uses only {self._config.max_gpus} (max_gpus)")

    def _render(self, run: gangrun.Run) -> str:
        config, scratch = self._config, self._launch.scratch
        progress = Progress(run, self._workers.step)
        request = build_request(config, run.params, run.inputs, scratch)
        for notice in self._prompt_limit.notices(run.params):
            run.warn("prompt_truncated", notice)
        for notice in unused_inputs(config, run.params, run.inputs):
            run.warn("input_ignored", notice)
        made, result = scratch / "result", Path(run.output_dir, "video.mp4")
        progress.stage("denoise")
        with self._workers.during(run):
            if not run.cancelled:
                self._log.begin_video()
                asyncio.run(self._generate(request, progress, made))
        if not run.cancelled:
            progress.stage("write")
            conform(made, result, request, config, lambda: run.cancelled)
        if run.cancelled:
            result.unlink(missing_ok=True)
            raise gangrun.Cancelled
        return str(result)

    async def _generate(self, request: Request, progress: Progress, path: Path) -> None:
        began, key = time.monotonic(), (request.padded, request.steps)
        async with connect(self._launch.port) as client:
            job = asyncio.create_task(self._dialect.generate(client, request, progress, path))
            try:
                await self._supervise(job, progress, self._durations.get(key, self._config.estimate))
            except JobFailed as e:
                if self._config.refusals and self._config.refusals.search(str(e)):
                    raise Refused(str(e)) from None
                raise
            except aiohttp.ClientError as e:
                self._process.check(wait=0.5)  # an exit code says more
                raise EngineFailed(f"lost the connection to the engine: {e}") from None
            finally:
                job.cancel()
        if not progress.cancelled and (key in self._durations or len(self._durations) < _REMEMBERED_SHAPES):
            self._durations[key] = time.monotonic() - began

    async def _supervise(self, job: asyncio.Task[None], progress: Progress, expected: float) -> None:
        """Bounds the job. A cancel does not interrupt it, because an abandoned request could still reach the GPUs."""
        began, stop_by = time.monotonic(), math.inf
        while not job.done():
            now = time.monotonic()
            self._check_engine()
            self._workers.check()
            if progress.cancelled:
                stop_by = min(stop_by, now + self._lane.abort_seconds)
            if now > stop_by:
                raise EngineFailed(f"killed the engine, which did not stop within {self._lane.stop_seconds:g}s (stop_timeout)")
            if now - began > self._config.video_timeout:
                raise EngineFailed(f"the engine did not finish within {self._config.video_timeout:g}s (video_timeout)")
            if not self._dialect.reports_progress:
                progress.estimate((now - began) / expected)
            await asyncio.wait([job], timeout=POLL_SECONDS / 2)
        job.result()

    def _check_engine(self) -> None:
        if self._fault:
            raise self._fault

    async def _health(self) -> int | None:
        async with connect(self._launch.port) as client:
            return await client.health(self._config.health)

    async def _await_ready(self) -> None:
        config = self._config
        deadline = time.monotonic() + config.ready_timeout
        while not (status := await self._health()) or status >= 300:
            if status and status < 500 and status not in (408, 425, 429):
                raise ConfigError(f"health: the engine answered {config.health} with {status}")
            if time.monotonic() > deadline:
                raise EngineFailed(f"{config.health} did not succeed within {config.ready_timeout:g}s (ready_timeout)")
            self._process.check(wait=POLL_SECONDS)

    def _watch(self) -> None:
        """Detects an engine that has died or reports dead workers. An idle lane then closes, before it gets another gang."""
        try:
            failures = 0
            while failures < _UNHEALTHY_CHECKS:
                self._process.check(wait=_WATCH_SECONDS)
                status = asyncio.run(self._health()) if self._lane.member == 0 else None
                failures = failures + 1 if status and status >= 500 else 0  # silence may mean that it is busy
                if self._in_use.acquire(blocking=False):  # a run has children of its own
                    self._process.reap()
                    self._in_use.release()
            self._fault = EngineFailed(f"the engine is unhealthy: it answers {self._config.health} with {status}")
        except EngineFailed as e:
            self._fault = e
        if isinstance(self._fault, UsageError) and self._lane.member > 0:
            time.sleep(_MEMBER_0_SECONDS)
        with self._in_use:
            if not self._process.killed:
                try:
                    self._process.kill()
                    self._directory.cleanup()
                    print(f"gangrun-engine: {self._fault}", file=sys.stderr, flush=True)
                finally:
                    os._exit(1)

    def _close(self) -> None:
        self._process.kill()
        self._log.close()
