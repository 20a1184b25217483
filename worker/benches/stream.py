"""Measures the CPU time that a run needs for each streamed token.

Usage: python3 worker/benches/stream.py COORDINATOR...

The server sends each token as vLLM does: one event in one HTTP chunk. It sends without pauses, so the result
leaves out the cost of waking up. The time of a run with a one-token answer is subtracted. Several programs
take turns, and are compared with the first.
"""

import json
import resource
import statistics
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

TOKENS = 500_000
ROUNDS = 5
PROBLEM = {"problem_id": "a", "description": "Print 2.", "all_test_cases": [{"input": "", "output": "2"}]}


def chunk(data: str) -> bytes:
    text = f"data: {data}\n\n".encode()
    return b"%x\r\n%s\r\n" % (len(text), text)


def event(field: str, text: str, finish: str = "") -> bytes:
    head = {"id": "chatcmpl-" + "0" * 16, "object": "chat.completion.chunk", "created": 1, "model": "m"}
    choice = {"index": 0, "delta": {field: text}, "logprobs": None, "finish_reason": finish or None}
    return chunk(json.dumps({**head, "choices": [choice]}, separators=(",", ":")))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.send_header("Connection", "close")
        self.end_headers()
        end = event("content", "```python\nprint(2)\n```", "stop") + chunk("[DONE]") + b"0\r\n\r\n"
        self.wfile.write(event("reasoning", " and") * (request["max_tokens"] - 1) + end)

    def log_message(self, format: str, *args: object) -> None:
        pass


def cpu_seconds(program: Path, port: int, tokens: int) -> float:
    flags = f"--problems p.jsonl --method direct --generate-only --model m --max-tokens {tokens}"
    command = [str(program), "run", *flags.split(), "--base-url", f"http://127.0.0.1:{port}/v1"]
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "p.jsonl").write_text(json.dumps(PROBLEM))
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        ran = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        if ran.returncode != 0:
            sys.exit(ran.stderr)
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before


def main() -> None:
    programs = [Path(name).resolve() for name in sys.argv[1:]]
    if not programs:
        sys.exit(__doc__)
    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()

    def microseconds(program: Path) -> float:
        long, short = (cpu_seconds(program, server.server_port, tokens) for tokens in (TOKENS, 1))
        return (long - short) / TOKENS * 1e6

    results = list(zip(*([microseconds(program) for program in programs] for _ in range(ROUNDS))))
    for program, times in zip(programs, results):
        median = statistics.median(times)
        ratio = median / statistics.median(results[0])
        print(f"{median:.1f} µs a token ({min(times):.1f} to {max(times):.1f}), ratio {ratio:.2f}: {program}")


if __name__ == "__main__":
    main()
