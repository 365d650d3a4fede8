"""An engine without a preset, which has a synchronous API and one with jobs. Usage: custom.py PORT."""

import asyncio
import base64
import io
import sys

import gpu
from aiohttp import web

routes = web.RouteTableDef()
job, tasks, VIDEO = {}, [], gpu.DIR / "custom.mp4"


async def render(fields):
    image = fields.pop("picture", None)
    await gpu.receive(fields["text"], fields, image and io.BytesIO(base64.b64decode(image.split(",")[1])))
    try:
        text, state = fields["text"], gpu.conditioning(fields, "", 1)
        await gpu.render(text, state, VIDEO, 64, 48, 9, 8, 4, lambda step: job.update(done=step / 4), lambda: job["abort"])
        job["phase"] = "DONE"
    except gpu.Aborted:
        job["phase"] = "STOPPED"


@routes.post("/generate")
async def generate(request):
    await render((await request.json())["input"])
    return web.FileResponse(VIDEO)


@routes.post("/tasks")
async def submit(request):
    job.update(number=7, phase="BUSY", abort=False, done=None)
    tasks.append(asyncio.create_task(render((await request.json())["input"])))
    return web.json_response({"task": job}, status=202)


@routes.get("/tasks/7")
async def status(_):
    return web.json_response({"task": job})


@routes.put("/tasks/7/stop")
async def stop(_):
    job["abort"] = True
    return web.Response(status=204)


@routes.get("/tasks/7/file")
async def content(_):
    return web.FileResponse(VIDEO)


gpu.serve([*routes, web.get("/health", gpu.health)], sys.argv[1])
