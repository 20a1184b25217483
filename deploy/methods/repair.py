#!/usr/bin/env python3
"""Shows the model the first public test that its program fails, and lets it repair the program."""

from __future__ import annotations

import json
import sys
from typing import Any

from openai import OpenAI

REPAIRS = 3

problem = json.load(sys.stdin)
client = OpenAI()
messages: Any = []


def ask(prompt: str, role: str | None = None) -> str:
    messages.append({"role": "user", "content": f"{prompt}\n\nPut the complete code in one fenced block."})
    completion = client.chat.completions.create(
        model=problem["model"], messages=messages, extra_body={"role": role}
    )
    answer = completion.choices[0].message.content or ""
    messages.append({"role": "assistant", "content": answer})
    return answer


answer = ask(f"{problem['statement']}\n\nSolve this in {problem['language']}.")
for _ in range(REPAIRS):
    result: Any = client.post("/run_tests", body={"answer": answer}, cast_to=object)
    if result["passed"]:
        break
    client.post("/rounds", body={"answer": answer, "passed": False}, cast_to=object)
    failed = next((test for test in result["tests"] if test["verdict"] != "AC"), None)
    feedback = f"It fails this test: {json.dumps(failed)}" if failed else "Your answer has no code."
    answer = ask(feedback, role="repairer")
print(answer)
