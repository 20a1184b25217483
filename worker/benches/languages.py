"""Times each further program with three tests, in every built-in language, beside the plain compiler and runtime.

Usage: python3 worker/benches/languages.py COORDINATOR [LANGUAGE...]

Everything runs on one core, which must be idle. The plain tools have an empty environment and no sandbox. The worst ratio comes first.
"""

from __future__ import annotations

import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

ROUNDS = 3
# The plain tools should need about this long for the programs of one round.
ROUND_SECONDS = 3.0
TESTS = [("1 2\n", "3\n"), ("5 7\n", "12\n"), ("40 2\n", "42\n")]


@dataclass(frozen=True)
class Language:
    """A program that adds two numbers, and the commands with which a plain script would build and run it."""

    file: str
    comment: str
    build: str
    run: str
    program: str


PYTHON_SUM = "print(sum(map(int, input().split())))"
NODE_SUM = "const [a, b] = require('fs').readFileSync(0, 'utf8').split(' ').map(Number);\nconsole.log(a + b);"
LANGUAGES = {
    "python3": Language("main.py", "#", "", "python3 main.py", PYTHON_SUM),
    "pypy3": Language("main.py", "#", "", "pypy3 main.py", PYTHON_SUM),
    "cpp": Language(
        "main.cpp",
        "//",
        "g++ -std=gnu++20 -O2 main.cpp -o main",
        "./main",
        "#include <bits/stdc++.h>\nint main() { int a, b; std::cin >> a >> b; std::cout << a + b << '\\n'; }",
    ),
    "c": Language(
        "main.c",
        "//",
        "gcc -O2 main.c -o main",
        "./main",
        '#include <stdio.h>\nint main(void) { int a, b; scanf("%d %d", &a, &b); printf("%d\\n", a + b); }',
    ),
    "rust": Language(
        "main.rs",
        "//",
        "rustc --edition=2021 -O main.rs",
        "./main",
        "fn main() {\n    let text = std::io::read_to_string(std::io::stdin()).unwrap();\n"
        '    println!("{}", text.split_whitespace().map(|word| word.parse::<i32>().unwrap()).sum::<i32>());\n}',
    ),
    "go": Language(
        "main.go",
        "//",
        "go build main.go",
        "./main",
        'package main\nimport "fmt"\nfunc main() { var a, b int; fmt.Scan(&a, &b); fmt.Println(a + b) }',
    ),
    "java": Language(
        "Main.java",
        "//",
        "javac Main.java",
        "java Main",
        "public class Main { public static void main(String[] arguments) {\n"
        "    java.util.Scanner in = new java.util.Scanner(System.in);\n    System.out.println(in.nextInt() + in.nextInt());\n} }",
    ),
    "javascript": Language("main.js", "//", "", "node main.js", NODE_SUM),
    "typescript": Language(
        "main.ts", "//", "tsc --skipLibCheck --target es2020 main.ts", "node main.js", f"declare const require: any;\n{NODE_SUM}"
    ),
    "csharp": Language(
        "main.cs",
        "//",
        "mcs -optimize+ main.cs",
        "mono main.exe",
        "class Sum { static void Main() {\n    var words = System.Console.ReadLine().Split(' ');\n"
        "    System.Console.WriteLine(int.Parse(words[0]) + int.Parse(words[1]));\n} }",
    ),
    "php": Language("main.php", "//", "", "php main.php", '<?php\nfscanf(STDIN, "%d %d", $a, $b);\necho $a + $b, "\\n";'),
    "bash": Language("main.sh", "#", "", "bash main.sh", "read -r a b\necho $((a + b))"),
}


def search_path() -> str:
    """Returns a `PATH` on which the interpreter and `rustc` come before the shims of version managers."""
    directories = [str(Path(sys.executable).parent), os.environ["PATH"]]
    if shutil.which("rustc"):
        sysroot = subprocess.check_output(["rustc", "--print", "sysroot"], text=True).strip()
        directories.insert(1, f"{sysroot}/bin")
    return os.pathsep.join(directories)


def new_program(language: Language) -> str:
    """Returns a program that no cache has seen."""
    return f"{language.program}\n{language.comment} {time.monotonic_ns()}\n"


def time_plain(language: Language, count: int, directory: Path) -> float:
    """Returns the seconds that the plain tools need for `count` programs."""
    # Go refuses to build without a cache.
    environment = {"PATH": PATH, "GOCACHE": str(directory / "go-cache")}

    start = time.monotonic()
    for _ in range(count):
        (directory / language.file).write_text(new_program(language))
        if language.build:
            subprocess.run(language.build.split(), cwd=directory, env=environment, check=True)
        for given, expected in TESTS:
            printed = subprocess.check_output(language.run.split(), cwd=directory, env=environment, input=given, text=True)
            if printed != expected:
                sys.exit(f"`{language.run}` printed {printed!r}; expected {expected!r}")
    return time.monotonic() - start


def time_evaluate(name: str, count: int, directory: Path) -> float:
    """Returns the seconds that `evaluate` needs for `count` programs."""
    samples = [json.dumps({"task_id": "sum", "solution": new_program(LANGUAGES[name])}) for _ in range(count)]
    (directory / "samples.jsonl").write_text("\n".join(samples))
    flags = f"--problems problems.jsonl --samples samples.jsonl --language {name} --files summary --fail-under 100"

    start = time.monotonic()
    ran = subprocess.run(
        [COORDINATOR, "evaluate", *flags.split()], cwd=directory, env={**os.environ, "PATH": PATH}, capture_output=True, check=False
    )
    if ran.returncode != 0:
        sys.exit(ran.stderr.decode())
    return time.monotonic() - start


def compare(name: str, directory: Path) -> tuple[float, float]:
    """Returns the seconds for each further program, with Roundhouse and with the plain tools."""
    language = LANGUAGES[name]
    tests = {"input": [given for given, _ in TESTS], "output": [expected for _, expected in TESTS]}
    (directory / "problems.jsonl").write_text(json.dumps({"name": "sum", "description": "Add two numbers.", "private_tests": tests}))

    # The first programs fill the caches of both tools.
    time_plain(language, 1, directory)
    time_evaluate(name, 1, directory)
    count = max(3, round(ROUND_SECONDS / time_plain(language, 1, directory)))

    ours, plain = [], []
    for _ in range(ROUNDS):
        ours.append(time_evaluate(name, count + 1, directory) - time_evaluate(name, 1, directory))
        plain.append(time_plain(language, count, directory))
    return statistics.median(ours) / count, statistics.median(plain) / count


def main() -> None:
    os.sched_setaffinity(0, [max(os.sched_getaffinity(0))])

    rows = []
    for name in sys.argv[2:] or LANGUAGES:
        command = (LANGUAGES[name].build or LANGUAGES[name].run).split()[0]
        if not shutil.which(command):
            print(f"{name}: left out, because `{command}` is missing", file=sys.stderr)
            continue
        with tempfile.TemporaryDirectory() as directory:
            ours, plain = compare(name, Path(directory))
        rows.append((ours / plain, name, ours, plain))

    print("| language | Roundhouse | plain tools | time relative to theirs |\n|---|---|---|---|")
    for ratio, name, ours, plain in sorted(rows, reverse=True):
        print(f"| `{name}` | {ours * 1e3:.0f} ms | {plain * 1e3:.0f} ms | {ratio:.2f} |")


if __name__ == "__main__":
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= set(LANGUAGES):
        sys.exit(__doc__)
    COORDINATOR = Path(sys.argv[1]).resolve()
    PATH = search_path()
    main()
