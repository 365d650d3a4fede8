"""The HTTP client for an engine on loopback."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import aiohttp

from .errors import ConfigError, EngineFailed

POLL_SECONDS = 0.1
REFUSAL_STATUSES = (400, 413, 422)
_MISCONFIGURED_STATUSES = (301, 302, 307, 308, 401, 403, 405, 415)
_HEALTH_SECONDS = 30


class Client:
    """Requests have no timeout of their own, because a busy engine may answer late. The caller bounds the whole video."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self.session = session

    async def send(self, route: str, job: str = "", **options: Any) -> aiohttp.ClientResponse:
        """Returns a response of any status. Its body must be read."""
        method, path = route.replace("{id}", quote(job, safe="")).split(" ")
        return await self.session.request(method, path, allow_redirects=False, **options)

    async def call(self, route: str, job: str = "", **options: Any) -> Any:
        """Returns the body of a successful response."""
        response = await self.send(route, job, **options)
        await require_success(response)
        return await body_of(response)

    async def health(self, route: str) -> int | None:
        """Returns the HTTP status, or None without an answer."""
        try:
            async with await self.send(route, timeout=aiohttp.ClientTimeout(_HEALTH_SECONDS)) as response:
                return response.status
        except (aiohttp.ClientError, asyncio.TimeoutError):
            return None


@contextlib.asynccontextmanager
async def connect(port: int) -> AsyncIterator[Client]:
    """The client ignores proxy variables. It reuses no connection, since a server may close one just as a request is sent."""
    connector, unlimited = aiohttp.TCPConnector(force_close=True), aiohttp.ClientTimeout()
    async with aiohttp.ClientSession(f"http://127.0.0.1:{port}", connector=connector, timeout=unlimited) as session:
        yield Client(session)


async def body_of(response: aiohttp.ClientResponse) -> Any:
    """Returns the decoded JSON, or else the text."""
    try:
        return await response.json(content_type=None)
    except ValueError:
        return await response.text(errors="replace")


async def require_success(response: aiohttp.ClientResponse) -> None:
    if response.status >= 300:
        error = ConfigError if response.status in _MISCONFIGURED_STATUSES else EngineFailed
        text = await response.text(errors="replace")
        raise error(f"the engine answered {response.method} {response.url.path} with {response.status}: {text[:1000]}")


async def download(response: aiohttp.ClientResponse, path: Path) -> None:
    await require_success(response)
    with path.open("wb") as file:
        async for piece in response.content.iter_any():
            file.write(piece)
