"""Serves one image with the given tar files as its layers, under any name, on 127.0.0.1:5055."""

import hashlib
import json
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

blobs = {}


def add(kind, content):
    digest = "sha256:" + hashlib.sha256(content).hexdigest()
    blobs[digest] = ("application/vnd.oci.image." + kind, content)
    return {"mediaType": blobs[digest][0], "digest": digest, "size": len(content)}


layers = [add("layer.v1.tar", Path(name).read_bytes()) for name in sys.argv[1:]]
rootfs = {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]}
config = add("config.v1+json", json.dumps({"os": "linux", "architecture": "amd64", "rootfs": rootfs}).encode())
manifest = add("manifest.v1+json", json.dumps({"schemaVersion": 2, "config": config, "layers": layers}).encode())


class Registry(BaseHTTPRequestHandler):
    def do_GET(self):
        digest = self.path.split("/")[-1] if "/blobs/" in self.path else manifest["digest"]
        kind, content = blobs[digest]
        self.send_response(200)
        for name, value in {"Content-Type": kind, "Content-Length": len(content), "Docker-Content-Digest": digest}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(content)

    def do_HEAD(self):
        self.do_GET()


ThreadingHTTPServer(("127.0.0.1", 5055), Registry).serve_forever()
