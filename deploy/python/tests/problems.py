"""The problems and answers that the tests share."""

# Looking for compilers would take longer than most tests.
FLAGS = ["--languages=python3"]

TWICE = {
    "name": "twice",
    "description": "Double it.",
    "public_tests": {"input": ["2\n"], "output": ["4\n"]},
    "private_tests": {"input": ["3\n", "0\n"], "output": ["6\n", "0\n"]},
}
ONE_TEST = {"name": "one", "description": "", "public_tests": {"input": ["2\n"], "output": ["4\n"]}}


def fenced(code):
    return f"<think>\n```python\nwrong\n```\n</think>Like this:\n```python\n{code}\n```\n"


RIGHT = fenced("print(2 * int(input()))")
SQUARE = fenced("print(int(input()) ** 2)")
SLEEPS = fenced("import time\ntime.sleep(1000)\nprint(4)")
