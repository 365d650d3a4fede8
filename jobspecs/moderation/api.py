"""POST /v1/moderations, in OpenAI's format."""

import asyncio
import hmac
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Annotated, Any, Literal

from aiohttp import web
from pydantic import BaseModel, Field, ValidationError

from batcher import Batcher
from classifiers import Classifier, InvalidInput
from settings import InputType

MAX_INPUTS = 64
MAX_CHARACTERS = 1 << 17
MAX_BODY_BYTES = 32 << 20
READ_SECONDS = 30
# The queue holds 256 requests, or fewer large ones.
QUEUE_BYTES = 256 << 20
MIN_REQUEST_BYTES = 1 << 20

BOUNDED = Field(min_length=1, max_length=MAX_INPUTS, fail_fast=True)
Text = Annotated[str, Field(max_length=MAX_CHARACTERS)]
Inputs = list[tuple[InputType, str]]


class TextPart(BaseModel):
    type: Literal["text"]
    text: Text


class ImageURL(BaseModel):
    url: str = Field(pattern=r"^data:[^,]*;base64,")


class ImagePart(BaseModel):
    type: Literal["image_url"]
    image_url: ImageURL


class Request(BaseModel):
    input: Text | Annotated[list[Text], BOUNDED] | Annotated[list[TextPart | ImagePart], BOUNDED]

    def groups(self) -> list[Inputs]:
        """Returns the inputs of each result: each string has its own, and all parts share one."""
        items = [self.input] if isinstance(self.input, str) else self.input
        parts: Inputs = [("text", item.text) for item in items if isinstance(item, TextPart)]
        parts += [("image", item.image_url.url) for item in items if isinstance(item, ImagePart)]
        return [parts] if parts else [[("text", str(item))] for item in items]


INVALID_REQUEST = (
    f"input must be a string, or a list of 1 to {MAX_INPUTS} strings or parts; "
    f"a text can have {MAX_CHARACTERS} characters, and an image must be a base64 data: URL"
)


def failure(status: int, message: str) -> web.Response:
    kind, headers = ("rate_limit_error", {"Retry-After": "1"}) if status == 429 else ("invalid_request_error", {})
    return web.json_response({"error": {"message": message, "type": kind}}, status=status, headers=headers)


class Moderations:
    def __init__(self, classifiers: list[Classifier], thresholds: dict[str, float], token: str | None) -> None:
        executor = ThreadPoolExecutor(1)  # the models take turns, so a prompt waits for only one batch of frames
        self._batchers = [Batcher(classifier, executor) for classifier in classifiers]
        self._name = "+".join(classifier.settings.name for classifier in classifiers)
        self._thresholds = thresholds
        self._token = token
        self._queued_bytes = 0

    async def handle(self, request: web.Request) -> web.Response:
        offered = request.headers.get("Authorization", "").encode(errors="replace")
        if self._token is not None and not hmac.compare_digest(offered, f"Bearer {self._token}".encode()):
            return failure(401, "invalid bearer token")
        size = min(max(request.content_length or MAX_BODY_BYTES, MIN_REQUEST_BYTES), MAX_BODY_BYTES)
        if self._queued_bytes + size > QUEUE_BYTES:
            return failure(429, "the queue is full: raise the job's count")
        self._queued_bytes += size
        try:
            body = Request.model_validate_json(await asyncio.wait_for(request.read(), READ_SECONDS))
            results = await asyncio.gather(*map(self._result, body.groups()))
            return web.json_response({"id": f"modr-{uuid.uuid4().hex}", "model": self._name, "results": results})
        except web.HTTPRequestEntityTooLarge:
            return failure(413, f"the request exceeds {MAX_BODY_BYTES >> 20} MiB: lower the classifier's batch")
        except ValidationError:
            return failure(400, INVALID_REQUEST)
        except InvalidInput as error:
            return failure(400, str(error))
        finally:
            self._queued_bytes -= size

    async def _result(self, inputs: Inputs) -> dict[str, Any]:
        pending = {b.submit(value): kind for kind, value in inputs for b in self._batchers if b.classifier.settings.input == kind}
        await asyncio.gather(*pending, return_exceptions=True)  # a failed request counts until its inputs have left the queue
        scores = dict.fromkeys(self._thresholds, 0.0)
        applied: dict[str, set[InputType]] = {category: set() for category in scores}
        for future, kind in pending.items():
            for category, score in future.result().items():
                scores[category] = max(scores[category], score)
                applied[category].add(kind)
        flags = {category: score >= self._thresholds[category] for category, score in scores.items()}
        return {
            "flagged": any(flags.values()),
            "categories": flags,
            "category_scores": scores,
            "category_applied_input_types": {category: sorted(kinds) for category, kinds in applied.items()},
        }


async def health(_: web.Request) -> web.Response:
    return web.Response(text="ok\n")


async def application(classifiers: list[Classifier], thresholds: dict[str, float], token: str | None) -> web.Application:
    app = web.Application(client_max_size=MAX_BODY_BYTES, handler_args={"auto_decompress": False})
    app.add_routes([web.post("/v1/moderations", Moderations(classifiers, thresholds, token).handle), web.get("/health", health)])
    return app
