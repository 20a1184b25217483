"""Replays published programs to Inspect and lm-evaluation-harness, and compares their verdicts with `evaluate`.

Run it as an ordinary user, with a Python that has our wheel, `inspect-ai`, `openai` and `lm-eval[api]`. The tools stay
offline. It fails on a different verdict or prompt, and on a process that outlives Ctrl-C.

A tool's judging time is its time with judging, less its time without, plus the time to open the benchmark.
"""

from __future__ import annotations

import argparse
import gzip
import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import redirect_stderr, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from io import StringIO
from pathlib import Path

from roundhouse_bench import Benchmark, load_run

BIN = Path(sys.executable).parent
WAIT_MAX_S = 3600
EXIT_WAIT_MAX_S = 30
SLEEPER = "adapter-sleeper"
SLEEPS = f"import ctypes, time\nctypes.CDLL(None).prctl(15, b'{SLEEPER}')\ntime.sleep(1000)\nprint(input())"


@dataclass
class Answers:
    """Programs by the id of their problem, and their known verdicts."""

    title: str
    benchmark: str
    problems: Path
    programs: dict[str, str]
    known: dict[str, bool]

    def arguments(self):
        return {"name": self.benchmark, "problems": str(self.problems), "ids": list(self.programs)}

    def flags(self):
        return ["--benchmark", self.benchmark, "--problems", self.problems, "--ids", ",".join(self.programs)]

    def reply(self, id):
        return f"Here is the program.\n\n```python\n{self.programs[id]}\n```\n"


class ReplayServer(ThreadingHTTPServer):
    """Answers only the prompts that it has been given, word for word."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), ReplayHandler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.replies = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def expect(self, prompt, reply):
        self.replies[json.dumps(prompt, sort_keys=True)] = reply


class ReplayHandler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send(200 if self.path == "/v1/models" else 404, {"data": [{"id": "replay"}]})

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        text = self.server.replies.get(json.dumps(request.get("messages") or request["prompt"], sort_keys=True))
        if text is None:
            return self.send(400, {"error": {"message": "unknown prompt"}})

        choice = {"index": 0, "finish_reason": "stop", "text": text, "message": {"role": "assistant", "content": text}}
        usage = {"prompt_tokens": len(str(request)) // 3, "completion_tokens": 1, "total_tokens": 0}
        self.send(200, {"id": "1", "model": "replay", "choices": [choice], "usage": usage})

    def send(self, status, body):
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_):
        pass


def read_rows(path):
    with path.open() as lines:
        return [json.loads(line) for line in lines]


def published_answers(data, step):
    verdicts = read_rows(data / "humaneval/verdicts.jsonl")
    for path in sorted(data.glob("humaneval/sessions_*.jsonl")):
        programs = {row["task_id"]: row["completion"] for row in read_rows(path)[::step]}
        known = {row["task_id"]: row["passed"] for row in verdicts if row["file"] == path.name}
        known = {id: known[id] for id in programs}
        yield Answers(path.stem, "humaneval", data / "humaneval/HumanEval.jsonl", programs, known)

    for path in sorted(data.glob("livecodebench/*.json.gz")):
        rows = json.loads(gzip.decompress(path.read_bytes()))[::step]
        programs = {row["question_id"]: row["code_list"][0] for row in rows}
        yield Answers(path.name, "livecodebench", data / "livecodebench/problems.jsonl.gz", programs, {})


def start(command):
    """Starts a command in a new directory, which is also its home."""
    home = Path(tempfile.mkdtemp(dir=Path.cwd()))
    variables = {"HOME": home, "PATH": f"{BIN}:/usr/bin:/bin", "REPLAY_API_KEY": "none"}
    variables.update(dict.fromkeys(["HF_HUB_OFFLINE", "HF_DATASETS_OFFLINE", "HF_EVALUATE_OFFLINE"], "1"))
    with (home / "output.txt").open("w") as output:
        streams = {"stdin": subprocess.DEVNULL, "stdout": output, "stderr": output}
        return subprocess.Popen(command, cwd=home, env=variables, start_new_session=True, **streams), home


def run(command):
    """Returns a command's directory and its time."""
    began = time.monotonic()
    process, home = start(command)
    try:
        status = process.wait(WAIT_MAX_S)
    finally:
        process.kill()
    if status != 0:
        sys.exit(f"`{command[0]}` failed:\n{(home / 'output.txt').read_text()[-4000:]}")
    return home, time.monotonic() - began


def fastest(command, repeats):
    return min((run(command) for _ in range(max(repeats, 1))), key=lambda ran: ran[1])


def inspect_command(arguments, server):
    command = ["inspect", "eval", "roundhouse_bench/benchmark", "--display=plain", "--ctl-server=false"]
    for name, value in arguments.items():
        command += ["-T", f"{name}={json.dumps(value)}"]
    return [*command, "--model=openai-api/replay/replay", f"--model-base-url={server.url}"]


def inspect_verdicts(home):
    from inspect_ai.log import read_eval_log_sample_summaries

    samples = read_eval_log_sample_summaries(next(home.glob("logs/*.eval")))
    return {sample.id: score.value == "C" for sample in samples for score in sample.scores.values()}


def lm_eval_command(arguments, server):
    tasks = subprocess.check_output([sys.executable, "-m", "roundhouse_bench.lm_eval_task"], text=True).strip()
    return [
        *["lm-eval", "run", "--tasks=roundhouse", f"--include_path={tasks}", "--log_samples", "--output_path=out"],
        *["--model=local-chat-completions", f"--model_args=model=replay,base_url={server.url}/chat/completions"],
        *["--apply_chat_template", "--metadata", json.dumps({"roundhouse": {"max_tokens": 1024, **arguments}})],
    ]


def lm_eval_verdicts(home, id_field="id"):
    return {row["doc"][id_field]: row["pass@1"] == 1 for row in read_rows(next(home.glob("out/*/samples_*")))}


def run_verdicts(home):
    rows = load_run(next(home.glob("baseline_outputs/run_*"))).results
    return {row["source_id"]: row["outcome"] == "passed" for row in rows}


def code_eval_verdicts(answers, server):
    """Runs the harness's own task `humaneval`, with only its data replaced by a local file."""
    rows = [row for row in read_rows(answers.problems) if row["task_id"] in answers.programs]
    for row in rows:
        server.expect(row["prompt"], "\n" + answers.programs[row["task_id"]])

    tasks = Path(tempfile.mkdtemp(dir=Path.cwd()))
    (tasks / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
    task = {
        "include": str(Path(find_spec("lm_eval").origin).parent / "tasks/humaneval/humaneval.yaml"),
        "task": "offline",
        "dataset_path": "json",
        "dataset_kwargs": {"data_files": {"test": str(tasks / "rows.jsonl")}},
    }
    (tasks / "offline.yaml").write_text(json.dumps(task))

    model = f"model=replay,base_url={server.url}/completions,tokenizer_backend=None,tokenized_requests=False"
    command = ["python", "-m", "roundhouse_bench.code_eval", "lm_eval", "run", "--confirm_run_unsafe_code"]
    command += ["--tasks=offline", f"--include_path={tasks}", "--log_samples", "--output_path=out"]
    home, _ = run([*command, "--model=local-completions", f"--model_args={model}"])
    return lm_eval_verdicts(home, "task_id")


def compare(answers, server, repeats):
    """Prints a line for each way of judging, and yields whether it agrees with `evaluate`."""
    samples = Path("samples.jsonl").resolve()
    rows = [{"task_id": id, "solution": program} for id, program in answers.programs.items()]
    samples.write_text("\n".join(map(json.dumps, rows)))
    home, evaluate_s = fastest(["coordinator", "evaluate", *answers.flags(), "--samples", samples], repeats)
    expected = run_verdicts(home)
    print(f"{answers.title}: `evaluate` passes {sum(expected.values())} of {len(expected)} in {evaluate_s:.1f} s")

    def agrees(way, verdicts, judging_s=None, rest=""):
        different = [id for id in answers.programs if verdicts.get(id) != expected[id]]
        ratio = "" if judging_s is None else f", judging takes {judging_s / evaluate_s:.2f} of that time"
        print(f"  {way}: {len(expected) - len(different)} equal{ratio}{rest}", *different[:20], flush=True)
        return not different

    began = time.monotonic()
    with redirect_stderr(StringIO()), Benchmark(**answers.arguments()) as benchmark:
        for problem in benchmark:
            server.expect(problem.messages, answers.reply(problem.id))
        opening_s = time.monotonic() - began
        results = benchmark.judge_many((id, answers.reply(id)) for id in benchmark.ids)
    yield agrees("Benchmark", {result.source_id: result.passed for result in results}, time.monotonic() - began)

    model = ["--model=replay", f"--base-url={server.url}", "--no-stream", "--samples=1", "--workers=8"]
    home, _ = run(["coordinator", "run", *answers.flags(), *model])
    yield agrees("coordinator run", run_verdicts(home))

    for make_command, verdicts_in, no_judging in [
        (inspect_command, inspect_verdicts, "--no-score"),
        (lm_eval_command, lm_eval_verdicts, "--predict_only"),
    ]:
        command = make_command(answers.arguments(), server)
        home, whole_s = fastest(command, repeats)
        if not repeats:
            yield agrees(command[0], verdicts_in(home))
            continue

        _, unjudged_s = fastest([*command, no_judging], repeats)
        times = f" ({whole_s:.1f} s with judging, {unjudged_s:.1f} s without)"
        yield agrees(command[0], verdicts_in(home), whole_s - unjudged_s + opening_s, times)

    if answers.known:
        yield agrees("published", answers.known)
        yield agrees("code_eval", code_eval_verdicts(answers, server))


def living_processes():
    """Returns the name and the parent of each process."""
    found = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with suppress(OSError):
            name, _, rest = Path("/proc", pid, "stat").read_text().partition("(")[2].rpartition(") ")
            if not rest.startswith("Z"):
                found[int(pid)] = (name, int(rest.split()[1]))
    return found


def descendants(pid, processes):
    for child, (name, parent) in processes.items():
        if parent == pid:
            yield child, name
            yield from descendants(child, processes)


def ends_on_ctrl_c(make_command, server):
    """Interrupts a tool while a program runs."""
    problems = Path("sleep.jsonl").resolve()
    tests = {"input": ["1"], "output": ["1"]}
    problems.write_text(json.dumps({"name": "sleep", "description": "Sleep.", "public_tests": tests}))
    arguments = {"name": str(problems), "time_limit": "60s"}
    with redirect_stderr(StringIO()), Benchmark(**arguments) as benchmark:
        server.expect(next(iter(benchmark)).messages, f"```python\n{SLEEPS}\n```")

    process, home = start(make_command(arguments, server))
    family = {}
    while SLEEPER not in family.values():
        if process.poll() is not None:
            sys.exit(f"the program never ran:\n{(home / 'output.txt').read_text()}")
        time.sleep(0.2)
        family = dict(descendants(process.pid, living_processes()))

    os.killpg(process.pid, signal.SIGINT)
    process.wait(EXIT_WAIT_MAX_S)
    left = family.keys() & living_processes().keys()
    print(f"Ctrl-C in {process.args[0]}: {len(left)} of {len(family)} processes are left", flush=True)
    return not left


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--shared", type=Path, required=True, help="the directory of the test data")
    parser.add_argument("--step", type=int, default=1, help="take only every STEP-th program")
    parser.add_argument("--only", default="", help="take only the files with this text in their names")
    parser.add_argument("--time", type=int, default=0, metavar="N", help="time the tools, by the best of N runs")
    args = parser.parse_args()
    chosen = [it for it in published_answers(args.shared.resolve() / "data", args.step) if args.only in it.title]
    if not chosen:
        parser.error("no file matches `--only`")

    # A shell's background job would pass on that it ignores Ctrl-C.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    server = ReplayServer()
    with tempfile.TemporaryDirectory() as directory:
        os.chdir(directory)
        checks = [ends_on_ctrl_c(command, server) for command in (inspect_command, lm_eval_command)]
        for answers in chosen:
            checks.extend(compare(answers, server, args.time))
    sys.exit(0 if all(checks) else 1)


if __name__ == "__main__":
    main()
