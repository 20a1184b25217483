"""Forks, pickling, the lifetime of the child process, and the sharing of cores."""

import asyncio
import json
import multiprocessing
import os
import pickle
import subprocess
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from problems import FLAGS, ONE_TEST, RIGHT, SLEEPS, SQUARE, TWICE, fenced
from processes import WAIT_MAX_S, is_alive, pid_of, programs_of, wait_until

from roundhouse_bench import InfrastructureError, Judge, JudgeError

PREAMBLE = """
import os, signal, sys, threading
from problems import *
from processes import *
from roundhouse_bench import Judge
judge = Judge(flags=FLAGS)
"""


def script(code):
    """Starts a Python process in which `judge` exists."""
    here = Path(__file__).parent
    variables = {**os.environ, "PYTHONPATH": f"{here}:{here.parent}"}
    command = [sys.executable, "-B", "-c", PREAMBLE + code]
    return subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def output_of(code):
    with script(code) as process:
        try:
            return process.communicate(timeout=WAIT_MAX_S)[0].split()
        finally:
            process.kill()


def judge_and_identify(judge, answer):
    return judge.judge(TWICE, answer).verdict, pid_of(judge)


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_pool_process_uses_one_service(judge, method):
    with multiprocessing.get_context(method).Pool(1) as pool:
        results = pool.starmap(judge_and_identify, [(judge, RIGHT), (judge, SQUARE)], chunksize=1)
    service = results[0][1]
    assert results == [("AC", service), ("WA", service)]
    assert (service == pid_of(judge)) == (method == "fork")
    wait_until(lambda: method == "fork" or not is_alive(service))


def test_fork_during_calls_disturbs_neither_process():
    code = """
def work():
    while not done.is_set():
        verdicts.update(result.verdict for result in judge.judge_many([(TWICE, RIGHT)] * 4))
done, verdicts, services = threading.Event(), set(), set()
thread = threading.Thread(target=work)
thread.start()
for _ in range(5):
    if os.fork() == 0:
        with judge:
            sys.exit(sum(result.passed_tests for result in judge.judge_many([(TWICE, SQUARE)] * 2)))
    print(os.WEXITSTATUS(os.wait()[1]), flush=True)
    wait_until(lambda: verdicts)
    services.add(pid_of(judge))
done.set()
thread.join()
print(*verdicts, len(services))
"""
    assert output_of(code) == ["4"] * 5 + ["AC", "1"]


def test_service_ends_with_killed_parent():
    # The thread that starts the service ends first, and a fork outlives the parent.
    code = """
thread = threading.Thread(target=judge.__enter__)
thread.start()
thread.join()
service = pid_of(judge)
if os.fork():
    print(service, judge.judge(TWICE, RIGHT).verdict, pid_of(judge) == service, flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
wait_until(lambda: not is_alive(service))
print(judge.judge(TWICE, SQUARE).verdict)
"""
    service, *rest = output_of(code)
    assert rest == ["AC", "True", "WA"] and not is_alive(service)


def test_interrupt_stops_programs_but_not_the_judge():
    code = """
def interrupt():
    wait_until(lambda: programs_of(judge))
    os.killpg(0, signal.SIGINT)
signal.signal(signal.SIGINT, signal.default_int_handler)
os.setpgid(0, 0)
service = pid_of(judge.__enter__())
for call, arguments in [(judge.judge, (TWICE, SLEEPS)), (judge.judge_many, ([(TWICE, SLEEPS)] * 50,))]:
    threading.Thread(target=interrupt).start()
    try:
        call(*arguments, time_limit="500s")
    except KeyboardInterrupt:
        wait_until(lambda: not programs_of(judge))
        print(judge.judge(TWICE, RIGHT).verdict, pid_of(judge) == service)
"""
    assert output_of(code) == ["AC", "True"] * 2


def test_interrupt_at_any_point_of_a_batch_blocks_nothing():
    # Python handles a signal when a function begins, or a built-in one returns. Each round takes the next such point.
    code = """
def interrupt(frame, event, argument):
    global points_left
    points_left -= event in ("call", "c_return")
    if points_left == 0:
        raise KeyboardInterrupt
Judge._judge = lambda self, row, answer, cancelled: answer
pairs, interrupts = [(TWICE, "a"), (TWICE, "b")], 0
for point in range(1, 10_000):
    # Other settings give a judge new threads.
    judge, points_left = Judge(slots=point), point
    try:
        sys.setprofile(interrupt)
        judge.judge_many(pairs)
        sys.setprofile(None)
    except KeyboardInterrupt:
        interrupts += 1
    assert judge.judge_many(pairs) == ["a", "b"]
    if points_left > 0:
        break
print(interrupts > 0, points_left > 0)
"""
    assert output_of(code) == ["True", "True"]


def test_last_close_ends_calls_and_service():
    first = Judge(flags=FLAGS, slots=1)
    second = pickle.loads(pickle.dumps(first))

    async def use_first():
        async with first:
            return pid_of(first)

    service = asyncio.run(use_first())
    with ThreadPoolExecutor() as threads:
        with second:
            call = threads.submit(second.judge, TWICE, SLEEPS, time_limit="500s")
            wait_until(lambda: programs_of(second))
            assert pid_of(second) == service
        with pytest.raises(JudgeError, match="closed"):
            call.result()
    assert not is_alive(service)


def test_service_requires_a_hidden_secret(judge):
    endpoint = judge._service._child.endpoint
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with pytest.raises(urllib.error.HTTPError, match="401"):
        opener.open(endpoint.url + "/status", timeout=WAIT_MAX_S)
    secret = endpoint._headers.split()[-1].encode()
    places = [Path(f"/proc/{pid_of(judge)}/cmdline").read_bytes(), pickle.dumps(judge)]
    assert not any(secret in place for place in places)


def test_shared_lock_directory_is_refused(tmp_path, monkeypatch):
    tmp_path.chmod(0o777)
    monkeypatch.setenv("ROUNDHOUSE_CORE_LOCKS", str(tmp_path))
    with pytest.raises(InfrastructureError, match="not a private directory"):
        Judge(slots=77).__enter__()


def test_services_together_keep_to_the_cores():
    # Each program fails, so that the result has the times at which it began and ended.
    program = "import sys, time\nbegan = time.time()\ntime.sleep(0.05)\nsys.exit(str([began, time.time()]))"
    code = f"""
os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:2])
with Judge(flags=FLAGS, slots=int(input())) as judge:
    print(flush=True)
    input()
    for result in judge.judge_many(({ONE_TEST}, {fenced(program)!r}.replace("began", f"b{{n}}")) for n in range(4)):
        print(result.tests[0]["stderr"].strip())
"""
    processes = [script(code) for _ in range(3)]
    for process, slots in zip(processes, [2, 2, 1]):
        print(slots, file=process.stdin, flush=True)
    for process in processes:
        process.stdout.readline()
    for process in processes:
        print(file=process.stdin, flush=True)
    lines = [line for it in processes for line in it.communicate(timeout=WAIT_MAX_S)[0].splitlines()]
    spans = [json.loads(line) for line in lines]
    at_once = [sum(began <= moment < ended for began, ended in spans) for moment, _ in spans]
    assert len(spans) == 12 and max(at_once) <= min(2, len(os.sched_getaffinity(0)))
