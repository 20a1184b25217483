#!/usr/bin/env python3
"""Samples several programs, and prints the one that passes the most public tests."""

import json
import sys
from typing import Any

from openai import OpenAI

CANDIDATES = 4

problem = json.load(sys.stdin)
client = OpenAI()


def passed_tests(answer: str) -> int:
    result: Any = client.post("/run_tests", body={"answer": answer}, cast_to=object)
    return -1 if result["verdict"] == "NO_CODE" else result["passed_tests"]


prompt = f"{problem['statement']}\n\nSolve this in {problem['language']}. Put the code in one fenced block."
completion = client.chat.completions.create(
    model=problem["model"],
    messages=[{"role": "user", "content": prompt}],
    n=CANDIDATES,
    temperature=0.8,
)
answers = [choice.message.content or "" for choice in completion.choices]
print(max(answers, key=passed_tests))
