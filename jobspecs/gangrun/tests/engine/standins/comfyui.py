"""A stand-in for ComfyUI, after its server.py and execution.py, for workflows with the nodes of the shipped one."""

import asyncio
import json
import re
import uuid
from pathlib import Path

import gpu
from aiohttp import web

INPUT, OUTPUT = Path(gpu.flag("--input-directory")), Path(gpu.flag("--output-directory"))
routes = web.RouteTableDef()
sockets, history, cache, tasks = {}, {}, {}, []
interrupted = asyncio.Event()


@routes.get("/ws")
async def listen(request):
    socket = sockets[request.query["clientId"]] = web.WebSocketResponse()
    await socket.prepare(request)
    await socket.send_json({"type": "status", "data": {}})
    await socket.receive()
    return socket


@routes.post("/upload/image")
async def upload(request):
    image = (await request.post())["image"]
    (INPUT / image.filename).write_bytes(image.file.read())
    return web.json_response({"name": image.filename, "subfolder": "", "type": "input"})


@routes.post("/prompt")
async def submit(request):
    body = await request.json()
    nodes = {key: node["inputs"] for key, node in body["prompt"].items()}
    prompt = nodes["positive"]["text"]
    await gpu.receive(prompt, nodes["sampler"] | {"prompt": prompt}, "first" in nodes and INPUT / nodes["first"]["image"])
    if "refuse" in prompt or model == "/empty":
        key, name = ("vae", "vae_name") if model == "/empty" else ("positive", "text")
        error = {"type": "value_not_in_list", "message": "unsupported request", "details": f"{name}: {nodes[key][name]}"}
        errors = {key: {"errors": [error | {"extra_info": {"input_name": name}}]}}
        return web.json_response({"error": {"message": "Prompt outputs failed validation"}, "node_errors": errors}, status=400)
    job = str(uuid.uuid4())
    tasks.append(asyncio.create_task(execute(job, nodes, sockets[body["client_id"]])))
    return web.json_response({"prompt_id": job, "node_errors": {}})


async def execute(job, nodes, socket):
    """Forgets interrupts from before its start, and answers a repeated workflow from the cache."""
    steps, latent, key = nodes["sampler"]["steps"], nodes["latent"], json.dumps(nodes)

    def on_step(step):
        event = {"type": "progress", "data": {"value": step, "max": steps, "prompt_id": job, "node": "sampler"}}
        tasks.extend(map(asyncio.create_task, (socket.send_json(event), socket.send_bytes(b"\0\0\0\1preview"))))

    await asyncio.sleep(0.05)
    interrupted.clear()
    name = nodes["save"]["filename_prefix"] + "_00001_.mp4"
    try:
        if key not in cache:
            prompt, sampler = nodes["positive"]["text"], nodes["sampler"]
            image = "first" in nodes and INPUT / nodes["first"]["image"]
            state = gpu.conditioning(sampler | {"prompt": prompt}, nodes["negative"]["text"], sampler["cfg"], image)
            await gpu.render(prompt, state, OUTPUT / name, latent["width"], latent["height"], latent["length"],
                             nodes["video"]["fps"], steps, on_step, interrupted.is_set)
            cache[key] = {"save": {"images": [{"filename": name, "subfolder": "", "type": "output"}], "animated": [True]}}
        message = "execution_success", {}
    except gpu.Aborted:
        message = "execution_interrupted", {}
    except RuntimeError as e:
        message = "execution_error", {
            "node_id": "sampler", "node_type": "KSampler", "exception_type": "RuntimeError", "exception_message": str(e),
        }
    status = {"status_str": "success" if key in cache else "error", "messages": [message]}
    history[job] = {"prompt": nodes, "outputs": cache.get(key, {}), "status": status}


@routes.post("/interrupt")
async def interrupt(_):
    interrupted.set()
    return web.Response()


@routes.get("/history")
@routes.get("/history/{id}")
async def get_history(request):
    return web.json_response({job: entry for job, entry in history.items() if request.match_info.get("id", job) == job})


@routes.post("/history")
async def clear_history(request):
    if (await request.json()).get("clear"):
        history.clear()
    return web.Response()


@routes.get("/view")
async def view(request):
    return web.FileResponse(OUTPUT / request.query["filename"])


model = re.search('base_path: "(.*)"', Path(gpu.flag("--extra-model-paths-config")).read_text())[1]
gpu.serve([*routes, web.get("/prompt", gpu.health)], gpu.flag("--port"), model=model, gpus=1)
