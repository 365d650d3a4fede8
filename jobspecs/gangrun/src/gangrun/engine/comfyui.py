"""The dialect of ComfyUI: /prompt, /history, and progress on a WebSocket."""

import asyncio
import uuid
from pathlib import Path
from typing import Any

import aiohttp
import jmespath

from .client import POLL_SECONDS, REFUSAL_STATUSES, Client, body_of, download, require_success
from .errors import ConfigError, JobFailed, Refused
from .progress import Progress
from .request import Request
from .workflow import Workflow


class ComfyDialect:
    def __init__(self, workflow: Workflow) -> None:
        self._workflow = workflow
        self.reports_progress = bool(workflow.samplers)

    async def generate(self, client: Client, request: Request, progress: Progress, path: Path) -> None:
        images = {target: await _upload(client, image) for target, image in request.images.items()}
        listener = uuid.uuid4().hex
        async with client.session.ws_connect("/ws", params={"clientId": listener}, max_msg_size=0) as events:
            relay = asyncio.create_task(self._relay(events, request.steps, progress))
            try:
                job = await _submit(client, self._workflow, request.fields | images, listener)
                # A prompt enters the history when its execution has returned.
                while not (entry := (await client.call("GET /history/{id}", job)).get(job)):
                    if progress.cancelled:  # repeated, because an interrupt is lost if the execution has not begun
                        await client.call("POST /interrupt", json={"prompt_id": job})
                    await asyncio.sleep(POLL_SECONDS)
            finally:
                relay.cancel()
        await client.call("POST /history", json={"clear": True})
        if error := dict(entry["status"]["messages"]).get("execution_error"):
            raise JobFailed("node {node_id} ({node_type}) failed: {exception_type}: {exception_message}".format_map(error))
        if not progress.cancelled:
            await download(await client.send("GET /view", params=self._saved_file(entry)), path)

    def _saved_file(self, entry: dict[str, Any]) -> dict[str, str]:
        if entry["status"]["status_str"] != "success":
            raise JobFailed("the workflow was interrupted")
        # The list is "images" for SaveVideo, and "gifs" for VideoHelperSuite.
        files = jmespath.search("*[] | [?filename]", entry["outputs"].get(self._workflow.output, {}))
        if len(files) != 1:
            raise ConfigError(f"the workflow's node {self._workflow.output} must save one video, but saved {len(files)} files")
        return {name: files[0][name] for name in ("filename", "subfolder", "type")}

    async def _relay(self, events: aiohttp.ClientWebSocketResponse, steps: int, progress: Progress) -> None:
        """Adds up the samplers' progress bars. Each begins at 0, and a node may have several in a row."""
        done, bars = 0, dict.fromkeys(self._workflow.samplers, 0)
        async for message in events:
            match message.json() if message.type == aiohttp.WSMsgType.TEXT else None:  # previews are binary
                case {"type": "progress", "data": {"node": node, "value": value, "max": length}} if node in bars:
                    done += value - bars[node] if value >= bars[node] else value
                    bars[node] = value
                    progress.report(int(done), max(steps, int(done + length - value)))


async def _upload(client: Client, image: Path) -> str:
    form = aiohttp.FormData()
    form.add_field("image", image.read_bytes(), filename=image.name, content_type="image/png")
    return (await client.call("POST /upload/image", data=form))["name"]


async def _submit(client: Client, workflow: Workflow, values: dict[str, Any], listener: str) -> str:
    response = await client.send("POST /prompt", json={"prompt": workflow.fill(values), "client_id": listener})
    body = await body_of(response)
    if response.status in REFUSAL_STATUSES:
        reasons = jmespath.search("node_errors.*.errors[].join(': ', [message, details]) || [error][].message", body)
        error = ConfigError if _lacks_node_or_file(workflow, body) else Refused
        raise error(f"ComfyUI refused the workflow: {'; '.join(reasons or [str(body)])}")
    await require_success(response)
    return body["prompt_id"]


def _lacks_node_or_file(workflow: Workflow, refusal: Any) -> bool:
    """Whether the installation is to blame. ComfyUI checks node types and model files only with each request."""
    if not isinstance(refusal, dict):
        return False
    return not refusal.get("node_errors") or any(
        error["type"] == "value_not_in_list" and not workflow.is_mapped(key, error["extra_info"]["input_name"])
        for key, node in refusal["node_errors"].items()
        for error in node["errors"]
    )
