"""The built-in method `self-repair` with three rounds, as a function. It can kill itself once in each sample."""

import os
from pathlib import Path


def solve(problem, is_killed=False):
    messages = [{"role": "user", "content": problem.statement}]
    answer = None
    for number in range(3):
        previous, answer = answer, problem.ask(messages)
        if number == 2 or answer == previous:
            break

        result = problem.run_tests(answer)
        if result.passed:
            break
        problem.report_round(answer, passed=False)

        mark = Path(__file__).with_name(f"{problem.statement.strip()}.killed")
        if is_killed and not mark.exists():
            mark.touch()
            os.kill(os.getpid(), 9)
        messages += [{"role": "assistant", "content": answer}, {"role": "user", "content": str(result.tests)}]
    return answer
