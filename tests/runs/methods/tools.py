"""A method that uses tools through the `openai` package, first with a stream and then without."""

import json
import sys

from openai import OpenAI

model = json.load(sys.stdin)["model"]
client = OpenAI()
assert [listed.id for listed in client.models.list()] == [model]

schema = {"type": "object", "properties": {"reason": {"type": "string"}, "code": {"type": "string"}}}
tools = [{"type": "function", "function": {"name": "run", "parameters": schema}}]
messages = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "Double it."}]
with client.chat.completions.stream(
    model=model,
    messages=messages,
    tools=tools,
    tool_choice="required",
    stream_options={"include_usage": True},
) as stream:
    first = stream.get_final_completion()
assert (first.choices[0].finish_reason, first.usage.total_tokens) == ("tool_calls", 12), first
(call,) = first.choices[0].message.tool_calls
assert (call.id, call.function.name, json.loads(call.function.arguments)) == ("t1", "run", {"code": "x"}), call

returned = call.model_dump(exclude={"index": True, "function": {"parsed_arguments"}})
messages.append({"role": "assistant", "tool_calls": [returned]})
messages.append({"role": "tool", "tool_call_id": call.id, "content": "42"})
print(client.chat.completions.create(model=model, messages=messages, tools=tools).choices[0].message.content)
