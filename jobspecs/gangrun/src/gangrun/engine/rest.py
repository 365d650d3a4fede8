"""The dialect of APIs that answer a request with a video, or with a job to poll, as /v1/videos does."""

import asyncio
import base64
import copy
import json
from pathlib import Path
from typing import Any

import aiohttp
import jmespath

from .client import POLL_SECONDS, REFUSAL_STATUSES, Client, body_of, download, require_success
from .config import Api
from .errors import ConfigError, JobFailed, Refused
from .progress import Progress
from .request import Request


class RestDialect:
    def __init__(self, api: Api, constants: dict[str, Any]) -> None:
        self._api, self._constants = api, constants
        self.reports_progress = bool(api.progress)

    async def generate(self, client: Client, request: Request, progress: Progress, path: Path) -> None:
        api = self._api
        body = {"data": self._form(request)} if api.encoding == "form" else {"json": self._json(request)}
        response = await client.send(api.submit, "", **body)
        if response.status in REFUSAL_STATUSES:
            raise Refused(f"the engine refused the request: {self._error(await body_of(response))}")
        if response.status == 404:
            raise ConfigError(f"api.submit: the engine answered {api.submit} with 404")
        await require_success(response)
        if not api.status:
            if response.content_type == "application/json":
                raise ConfigError("the engine answered with JSON instead of a video: set api.status and api.content")
            await download(response, path)
            return
        job = jmespath.search(api.id, await body_of(response))
        if not isinstance(job, str | int):
            raise ConfigError(f"api.id: the answer to {api.submit} has no {api.id!r}")
        try:
            await self._follow(client, str(job), request.steps or 100, progress)
        except (Refused, JobFailed):
            await self._delete(client, str(job))
            raise
        if not progress.cancelled:
            await download(await client.send(api.content, str(job)), path)
        await self._delete(client, str(job))

    async def _follow(self, client: Client, job: str, steps: int, progress: Progress) -> None:
        """Waits until the job has ended. That an engine has forgotten a job does not prove that."""
        api = self._api
        while True:
            response = await client.send(api.status, job)
            status = await body_of(response)
            state = _text(jmespath.search(api.state, status))
            if state in api.completed or state in api.cancelled and progress.cancelled:
                return
            if state in api.failed and response.status in REFUSAL_STATUSES:  # vLLM-Omni validates inside the job
                raise Refused(f"the engine refused the request: {self._error(status)}")
            if state in api.failed + api.cancelled:
                raise JobFailed(f"the engine's job failed: {self._error(status)}")
            await require_success(response)
            if state not in api.queued + api.running:
                raise ConfigError(f"api.state: {state!r} is not in api.queued, running, completed, failed or cancelled")
            if api.progress and isinstance(value := jmespath.search(api.progress, status), int | float):
                fraction = value / api.progress_max
                progress.report(steps if fraction >= 0.99 else round(fraction * steps), steps)  # SGLang decodes at 99
            if progress.cancelled and await self._abort(client, job, state):
                return
            await asyncio.sleep(POLL_SECONDS)

    async def _abort(self, client: Client, job: str, state: str) -> bool:
        """Tries to abort the job, and returns whether a barrier has proved its end."""
        api = self._api
        if not api.abort or api.barrier and state in api.queued:  # a barrier could overtake a job that has not begun
            return False
        async with await client.send(api.abort, job) as response:
            if not response.ok or not api.barrier:
                return False
        async with await client.send(api.barrier, job) as response:
            if not api.barrier_error or api.barrier_error not in await response.text(errors="replace"):
                await require_success(response)
        return True

    async def _delete(self, client: Client, job: str) -> None:
        if self._api.delete:
            async with await client.send(self._api.delete, job) as response:
                if response.status != 404:
                    await require_success(response)

    def _error(self, body: Any) -> str:
        try:
            return _text(jmespath.search(self._api.error, body) or body)
        except ValueError:  # the body has other types than the expression expects
            return _text(body)

    def _nest(self, fields: dict[str, Any]) -> dict[str, Any]:
        """Lays fields with dotted names over the constants."""
        body = copy.deepcopy(self._constants)
        for target, value in fields.items():
            *parents, name = target.split(".")
            table = body
            for parent in parents:
                table = table.setdefault(parent, {})
                if not isinstance(table, dict):
                    raise ConfigError(f"constants: {parent} must be a table, because a field sets {target}")
            table[name] = value
        return body

    def _form(self, request: Request) -> aiohttp.FormData:
        form = aiohttp.FormData(default_to_multipart=True)
        for name, value in self._nest(request.fields).items():
            form.add_field(name, _text(value))
        for name, path in request.images.items():
            form.add_field(name, path.read_bytes(), filename=path.name, content_type="image/png")
        return form

    def _json(self, request: Request) -> Any:
        prefix = "data:image/png;base64," if self._api.images == "data_url" else ""
        return self._nest(request.fields | {
            name: str(path) if self._api.images == "path" else prefix + base64.b64encode(path.read_bytes()).decode()
            for name, path in request.images.items()
        })


def _text(value: Any) -> str:
    return value if isinstance(value, str) else json.dumps(value)
