"""The guide's environment for verifiers, run by the real `vf-eval` against a scripted model on loopback.

The tests need the packages of tests/requirements-verifiers.txt. They download and upload nothing.
"""

import json
import os
import shlex
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.metadata import version
from pathlib import Path

import pytest
from problems import FLAGS

PAGE = (Path(__file__).parents[3] / "docs/guides/training.md").read_text()
EXAMPLE = (Path(__file__).parents[1] / "examples/repair.py").read_text()
[COMMAND] = [line for line in PAGE.splitlines() if line.startswith("PYTHONPATH=. vf-eval ")]
PROMPT = "Write a Python function median(numbers)."
HIDDEN = ["[8, 3, 4]", "[40, 10, 30, 20]"]

# verifiers asks uv for a Python with its harness's packages, and would download both. This Python has the packages.
UV = f"""#!/bin/sh
case "$*" in
  *--help) echo --script ;;
  "python find"*) echo {shlex.quote(sys.executable)} ;;
esac
"""


def program(expression):
    return f"```python\nimport statistics\n\ndef median(numbers):\n    return {expression}\n```"


RIGHT = program("statistics.median(numbers)")
UNSORTED = program("numbers[len(numbers) // 2]")
ONLY_PUBLIC = program("sorted(numbers)[len(numbers) // 2]")
RAISES = program("numbers[99]")
REFUSAL = {"error": {"message": "The prompt is too long.", "code": "context_length_exceeded"}}


class ScriptedModel(BaseHTTPRequestHandler):
    """Answers each chat completion with the server's next reply, and records the request."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.requests.append(request)
        reply = self.server.replies.pop(0)
        if reply is REFUSAL:
            self.respond(400, "application/json", json.dumps(reply))
            return

        message = {"role": "assistant", "content": reply}
        common = {"id": "scripted", "created": 0, "model": request["model"]}
        choice = {"index": 0, "finish_reason": "stop"}
        if request.get("stream"):
            chunk = {**common, "object": "chat.completion.chunk", "choices": [{**choice, "delta": message}]}
            kind, body = "text/event-stream", f"data: {json.dumps(chunk)}\n\ndata: [DONE]\n\n"
        else:
            whole = {**common, "object": "chat.completion", "choices": [{**choice, "message": message}]}
            kind, body = "application/json", json.dumps(whole)
        self.respond(200, kind, body)

    def respond(self, status, kind, body):
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body.encode())


@pytest.fixture
def model():
    with ThreadingHTTPServer(("127.0.0.1", 0), ScriptedModel) as server:
        server.requests, server.replies = [], []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def evaluate(model, tmp_path):
    """Returns a function that runs the guide's command, one rollout at a time, and returns the traces."""
    uv = tmp_path / ".local/bin/uv"
    uv.parent.mkdir(parents=True)
    uv.write_text(UV)
    uv.chmod(0o755)
    # The user's keys, proxies and login stay out of the run.
    environment = {name: value for name, value in os.environ.items() if name.startswith("ROUNDHOUSE_")}
    environment |= {
        "HOME": str(tmp_path),
        "PATH": os.environ["PATH"],
        "PYTHONPATH": f"{tmp_path}:{Path(__file__).parents[1]}",
    }

    def run(replies, *flags, judge=f"Judge(flags={FLAGS})"):
        model.replies += replies
        (tmp_path / "repair.py").write_text(EXAMPLE.replace("Judge()", judge))
        arguments = shlex.split(COMMAND.replace(":8000/", f":{model.server_port}/"))[2:]
        assert {"--no-push", f"http://127.0.0.1:{model.server_port}/v1"} <= set(arguments)
        command = [Path(sys.executable).with_name("vf-eval"), *arguments, "--max-concurrent", "1", *flags]
        subprocess.run(command, cwd=tmp_path, env=environment, check=True, timeout=900)
        [file] = tmp_path.glob("outputs/*/traces.jsonl")
        return [trace for line in file.read_text().splitlines() for trace in json.loads(line)["traces"]]

    return run


def test_guide_names_the_tested_version():
    assert f"verifiers {version('verifiers')}." in PAGE


def test_public_tests_give_feedback_and_hidden_tests_the_reward(evaluate, model):
    rollouts = [[UNSORTED, RIGHT], [ONLY_PUBLIC], ["I cannot.", RAISES, UNSORTED]]
    replies = [reply for rollout in rollouts for reply in rollout]
    # The dashboard would use CPU time for as long as the rollouts wait. The next test runs with it.
    traces = evaluate(replies, "--num-rollouts", "3", "--no-rich")

    assert [trace["ok"] for trace in traces] == [True] * 3
    assert [len(trace["calls"]) for trace in traces] == [2, 1, 3]
    assert [trace["rewards"]["hidden_tests"]["score"] for trace in traces] == [1.0, 0.0, 0.0]

    chats = [[message["content"] for message in request["messages"]] for request in model.requests]
    wrong = (
        "Your program failed `assert median([9, 1, 5]) == 5`. It returned 1.\nSend the whole program again."
    )
    no_code = [PROMPT, "I cannot.", "Reply with a program in a code block."]
    *earlier, [*before_crash, crash] = chats
    assert earlier == [[PROMPT], [PROMPT, UNSORTED, wrong], [PROMPT], [PROMPT], no_code]
    assert before_crash == [*no_code, RAISES]
    assert crash.startswith("Your program failed `assert median([1, 2, 3]) == 2`.")
    assert "IndexError" in crash

    assert not any(request.get("tools") for request in model.requests)
    for arguments in HIDDEN:
        assert arguments in EXAMPLE
        assert arguments not in json.dumps(model.requests)


def test_infrastructure_error_gives_no_reward(evaluate):
    # With one turn, only the reward calls the judge.
    flags = ["--env.turns", "1", "--num-rollouts", "2"]
    unjudged, refused = evaluate([RIGHT, REFUSAL], *flags, judge="Judge(python='/nowhere/python')")

    for trace in [unjudged, refused]:
        assert (trace["ok"], trace["rewards"]) == (False, {"hidden_tests": None})
        assert "InfrastructureError" in trace["errors"][0]["message"]
    assert "The prompt is too long." in refused["errors"][0]["message"]
