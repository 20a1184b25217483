"""A model server that gives each model name its own choice of the known answers."""

from __future__ import annotations

import json
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .inputs import Problem


@contextmanager
def serve(pool: list[Problem]) -> Iterator[str]:
    """Yields the server's base URL."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            model, prompt = request["model"], request["messages"][-1]["content"]
            problem = next((it for it in pool if it.row["prompt"].strip() in prompt), pool[0])
            answer = random.Random(model + prompt).choice(problem.answers)

            content = f"```python\n{problem.row['prompt']}{answer['completion']}\n# {model}\n```"
            choice = {"index": 0, "delta": {"content": content}, "finish_reason": "stop"}
            event = {"model": model, "choices": [choice], "usage": {"prompt_tokens": 99, "completion_tokens": 99}}
            self.send_response(200)
            self.send_header("Content-Type", "text/event-stream")
            self.end_headers()
            self.wfile.write(f"data: {json.dumps(event)}\n\ndata: [DONE]\n\n".encode())

        def log_message(self, format: str, *args: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/v1"
        server.shutdown()
