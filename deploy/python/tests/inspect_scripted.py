"""Scores scripted outputs in Inspect, and prints each sample's error or explanation.

It takes a benchmark and, as JSON, the outputs of each epoch's calls. Unlike Inspect's `mockllm`, it adds no usage.
"""

import json
import sys

import inspect_ai
from inspect_ai.model import (
    ChatMessageAssistant,
    ChatMessageUser,
    ModelAPI,
    ModelOutput,
    ModelUsage,
    modelapi,
)
from inspect_ai.solver import solver

from roundhouse_bench.inspect_task import benchmark

name, epochs = sys.argv[1], json.loads(sys.argv[2])


@modelapi("scripted")
class ScriptedModel(ModelAPI):
    """Returns the output that the last message describes."""

    async def generate(self, input, tools, tool_choice, config):
        call = json.loads(input[-1].text)
        output = ModelOutput.from_content("scripted", call["text"], call["stop"], call.get("error"))
        output.response_id = call.get("id")
        if "tokens" in call:
            output.usage = ModelUsage(output_tokens=call["tokens"])
        return output


@solver
def rounds():
    async def solve(state, generate):
        state.messages.append(ChatMessageAssistant(content="An example in the prompt is not a round."))
        for call in epochs[state.epoch - 1]:
            state.messages.append(ChatMessageUser(content=json.dumps(call)))
            state = await generate(state)
        return state

    return solve


task = benchmark(name, samples=len(epochs))
[log] = inspect_ai.eval(task, "scripted/model", solver=rounds(), fail_on_error=False, display="none", ctl_server=False)
for sample in log.samples:
    score = sample.scores.get("verdict")
    print(sample.error.message if sample.error else f"{score.value} {score.explanation}")
