"""Services that die, hang or send errors. No failure may become a verdict, and every call must end."""

import dataclasses
import json
import os
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from problems import FLAGS, ONE_TEST, RIGHT, SLEEPS, TWICE, fenced
from processes import is_alive, pid_of, programs_of, wait_until

from roundhouse_bench import InfrastructureError, InvalidRequestError, Judge, _http, _service


@pytest.fixture
def scripted(monkeypatch):
    """Returns a function that starts a server with a list of raw replies. The last reply repeats."""
    monkeypatch.setattr(_service, "RETRY_PAUSE_S", 0.001)
    servers = []

    def start(replies, **settings):
        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                self.rfile.read(int(self.headers["Content-Length"]))
                self.wfile.write(replies.pop(0) if len(replies) > 1 else replies[0])

        server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        servers.append(server)
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        return Judge(f"http://127.0.0.1:{server.server_port}", **settings)

    yield start
    for server in servers:
        server.shutdown()
        server.server_close()


def reply(status, body):
    content = json.dumps(body).encode()
    return b"HTTP/1.0 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(content), content)


def test_killed_service_is_replaced(judge):
    with ThreadPoolExecutor() as threads:
        call = threads.submit(judge.judge, ONE_TEST, fenced("import time\ntime.sleep(0.5)\nprint(4)"))
        wait_until(lambda: call.done() or programs_of(judge))
        os.kill(pid_of(judge), signal.SIGKILL)
        assert call.result().passed


def test_suspended_service_is_replaced(judge, monkeypatch):
    service = pid_of(judge.__enter__())
    abandon = judge._service._abandon
    monkeypatch.setattr(_http, "PING_INTERVAL_S", 0.1)
    monkeypatch.setattr(_http, "PING_TIMEOUT_S", 0.2)
    # On a busy host, the new service needs the usual time for its pings.
    monkeypatch.setattr(judge._service, "_abandon", lambda it: (abandon(it), monkeypatch.undo()))
    os.kill(service, signal.SIGSTOP)
    # This request does not fit into the socket's buffers.
    assert judge.judge({**TWICE, "unused": "x" * 8_000_000}, RIGHT).passed
    wait_until(lambda: not is_alive(service))


def test_slow_answer_survives_pings(judge, monkeypatch):
    service = pid_of(judge.__enter__())
    monkeypatch.setattr(_http, "PING_INTERVAL_S", 0.01)
    assert judge.judge(ONE_TEST, fenced("import time\ntime.sleep(0.3)\nprint(4)")).passed
    assert pid_of(judge) == service


def test_timeout_raises_and_stops_the_program(judge):
    judge.__enter__()
    with pytest.raises(InfrastructureError, match="`timeout` of 0.2 s") as raised:
        Judge(flags=FLAGS, timeout=0.2).judge(TWICE, SLEEPS, time_limit="500s")
    assert not isinstance(raised.value, TimeoutError)
    wait_until(lambda: programs_of(judge) == 0)


@pytest.mark.parametrize(
    ("settings", "message"),
    [({"python": "/nowhere/python"}, "/nowhere/python"), ({"flags": ["--slotz=1"]}, "--slotz")],
)
def test_failed_start_shows_the_cause(settings, message):
    with pytest.raises(InfrastructureError, match=message):
        Judge(**settings).judge(TWICE, RIGHT)


def test_missing_executable_gives_a_hint(monkeypatch, tmp_path):
    monkeypatch.setenv("ROUNDHOUSE_PROGRAMS", str(tmp_path))
    with pytest.raises(InfrastructureError, match="hint: install"):
        Judge(slots=78).judge(TWICE, RIGHT)


def test_remote_service_needs_its_credential(judge, monkeypatch):
    endpoint = judge.__enter__()._service._child.endpoint
    secret = endpoint._headers.split()[-1]
    with pytest.raises(InvalidRequestError, match="credential"):
        Judge(endpoint.url).judge(TWICE, RIGHT)
    remotes = [
        Judge(endpoint.url, credential=secret + "\n"),
        Judge(endpoint.url.replace("//", f"//a:{secret}@")),
    ]
    monkeypatch.setenv("ROUNDHOUSE_JUDGE_CREDENTIAL", secret)
    assert all(remote.judge(TWICE, RIGHT).passed for remote in [*remotes, Judge(endpoint.url + "/")])


def test_passing_failures_are_retried(judge, scripted):
    result = judge.judge(TWICE, RIGHT)
    replies = [reply(500, {}), *[reply(504, {})] * 5, b"", reply(200, dataclasses.asdict(result))]
    assert scripted(replies).judge(TWICE, RIGHT) == result


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (reply(500, {"detail": "the sandbox failed"}), "failed 3 times: the sandbox failed"),
        (reply(200, {"error": "no"}), "not a verdict"),
        (reply(200, {"passed": False})[:-3], "incomplete"),
        (b"HTTP/1.0 200 OK\r\n\r\n<html>", "failed 3 times"),
        (b"", "failed 3 times"),
    ],
)
def test_lasting_failures_raise_an_error(scripted, answer, message):
    with pytest.raises(InfrastructureError, match=message):
        scripted([answer]).judge(TWICE, RIGHT)


def test_busy_service_ends_in_a_timeout(scripted):
    with pytest.raises(InfrastructureError, match="`timeout`"):
        scripted([reply(504, {})], timeout=0.1).judge(TWICE, RIGHT)
