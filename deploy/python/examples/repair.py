"""An environment for verifiers in which the model repairs its program over several turns."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Any

import verifiers.v1 as vf

from roundhouse_bench import InfrastructureError, Judge
from roundhouse_bench.rewards import CodeReward

__all__ = ["RepairEnv", "RepairTaskset"]  # verifiers loads these classes

judge = Judge()
code_reward = CodeReward(judge, time_limit="2s")


class Problem(vf.TaskData):
    public: list[str]
    hidden: list[str]


class RepairTask(vf.Task[Problem]):
    @vf.reward
    async def hidden_tests(self, trace: vf.Trace) -> float:
        # If the context is too small for the first prompt, verifiers ends the chat as if nothing had failed.
        errors = [call.error for call in trace.calls if call.error]
        if errors and trace.num_turns == 0:
            raise InfrastructureError(f"the model server refused the prompt: {errors[-1].message}")

        # The thread keeps the event loop free. Do not catch errors here: they are not wrong answers.
        rewards = await asyncio.to_thread(code_reward.score, [trace.last_reply], [self.data.hidden])
        return rewards[0]


class RepairTaskset(vf.Taskset[RepairTask]):
    def load(self) -> Iterator[RepairTask]:
        problem = Problem(
            prompt="Write a Python function median(numbers).",
            public=["assert median([1, 2, 3]) == 2", "assert median([9, 1, 5]) == 5"],
            hidden=["assert median([8, 3, 4]) == 4", "assert median([40, 10, 30, 20]) == 25"],
        )
        yield RepairTask(problem, self.config.task)


class RepairConfig(vf.EnvConfig):
    # The model gets no tools, and its chat runs on this machine.
    agent: vf.AgentConfig = vf.AgentConfig(harness={"id": "null"}, runtime={"type": "subprocess"})
    turns: int = 3


class RepairEnv(vf.Env[RepairConfig]):
    async def run(self, task: RepairTask, agents: Any) -> None:
        async with agents.agent.interaction(task) as chat:
            answer = await chat.turn()
            for _ in range(self.config.turns - 1):
                if answer.terminated or not (message := await feedback(answer.last_reply, task.data.public)):
                    break
                answer = await chat.turn(message)


async def feedback(answer: str, tests: list[str]) -> str | None:
    result = await judge.ajudge({"tests": tests}, answer, reward=True, time_limit="2s")
    if result.passed:
        return None
    if result.program is None or result.first_failed is None:
        return "Reply with a program in a code block."
    index = result.first_failed - 1
    test = result.tests[index]
    detail = f"It returned {test['returned']}." if "returned" in test else test.get("stderr", result.verdict)
    return f"Your program failed `{tests[index]}`. {detail}\nSend the whole program again."
