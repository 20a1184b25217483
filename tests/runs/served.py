"""A model server for the tests of `--serve`. Its arguments are the model and the port, and it logs to `events`.

A model whose name ends with `good` solves every problem. A file named after a fault makes the server show that fault.
"""

import json
import os
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

model, port = sys.argv[1], int(sys.argv[2])
loading = iter([True])


def record(*words):
    with open("events", "a") as events:
        events.write(" ".join(map(str, words)) + "\n")


def take(fault):
    return Path(fault).exists() and not os.remove(fault)


class Handler(BaseHTTPRequestHandler):
    def reply(self, status, body):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def do_GET(self):
        self.reply(503 if next(loading, False) else 200, {"data": [{"id": model}]})

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        record("call", model, self.headers.get("Authorization"))
        if take("die-and-stall"):
            Path("stall").touch()
            os._exit(7)
        if take("die") or Path("die-always").exists():
            os._exit(7)
        if take("hang"):
            threading.Event().wait(120)
        content = f"```python\nprint({2 if model.endswith('good') else 3} * int(input()))\n```"
        self.reply(200, {"choices": [{"message": {"role": "assistant", "content": content}, "finish_reason": "stop"}]})


if model == "broken":
    sys.exit("\x1b[31mout of memory")
# One child ignores the request to end, and one leaves the process group.
stubborn = subprocess.Popen(["env", "-i", "sh", "-c", "trap '' TERM; exec sleep 120"])
# That one loses its environment, as does a process that renames itself with `setproctitle`.
environment = None if os.environ.get("SPT_NOENV") else {}
detached = subprocess.Popen(["sleep", "120"], env=environment, start_new_session=True)
record("start", model, os.getpid(), stubborn.pid, detached.pid)
if Path("stall").exists():
    record("port", port)
if model == "slow" or Path("stall").exists():
    threading.Event().wait(120)
ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()
