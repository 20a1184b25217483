"""Calls a model server with the vendors' SDKs, and prints what they read as one JSON object.

Usage: python sdks.py ADDRESS PROMPT...
Each prompt is sent in every API, once for a whole answer and once for a stream.
"""

import json
import sys

import anthropic
import openai
from openai.lib.streaming.chat import ChatCompletionStreamState

ADDRESS = f"http://{sys.argv[1]}"
OPTIONS = {"api_key": "sk-test", "max_retries": 0, "_strict_response_validation": True}
OPENAI = openai.OpenAI(base_url=f"{ADDRESS}/v1", **OPTIONS)
ANTHROPIC = anthropic.Anthropic(base_url=ADDRESS, **OPTIONS)
STREAM = {"stream": True, "stream_options": {"include_usage": True}}


def read(text, reasoning, end, tokens):
    return {"text": text or "", "reasoning": reasoning or "", "end": end, "tokens": tokens}


def chat_tokens(usage):
    prompt, answer = usage.prompt_tokens_details, usage.completion_tokens_details
    cache = [prompt.cached_tokens, prompt.cache_write_tokens]
    return [usage.prompt_tokens, *cache, usage.completion_tokens, answer.reasoning_tokens]


def chat(prompt, is_stream):
    request = {"model": "m", "messages": [{"role": "user", "content": prompt}]}
    if is_stream:
        state = ChatCompletionStreamState()
        for chunk in OPENAI.chat.completions.create(**request, **STREAM):
            state.handle_chunk(chunk)
        answer = state.current_completion_snapshot
    else:
        answer = OPENAI.chat.completions.create(**request)
    message = answer.choices[0].message
    end = "refusal" if message.refusal else answer.choices[0].finish_reason
    reasoning = getattr(message, "reasoning_content", None)
    return read(message.content or message.refusal, reasoning, end, chat_tokens(answer.usage))


def completions(prompt, is_stream):
    request = {"model": "m", "prompt": prompt, "stop": ["never"]}
    if is_stream:
        # The SDK's type has no place for the null `finish_reason` of a chunk.
        lenient = OPENAI.copy(_extra_kwargs={"_strict_response_validation": False})
        chunks = list(lenient.completions.create(**request, **STREAM))
    else:
        chunks = [OPENAI.completions.create(**request)]
    choices = [choice for chunk in chunks for choice in chunk.choices]
    text = "".join(choice.text for choice in choices)
    return read(text, None, choices[-1].finish_reason, chat_tokens(chunks[-1].usage))


def responses(prompt, is_stream):
    request = {"model": "m", "input": prompt, "reasoning": {"effort": "low", "summary": "auto"}}
    if is_stream:
        with OPENAI.responses.stream(**request) as stream:
            events = list(stream)
        assert [event.sequence_number for event in events] == list(range(len(events)))
        if events[-1].type == "error":
            return f"error {events[-1].code}"
        answer = events[-1].response
        assert events[-1].type == f"response.{answer.status}"
        if answer.error:
            return f"failed {answer.error.code}"
    else:
        answer = OPENAI.responses.create(**request)
    texts, end = {"reasoning": "", "message": ""}, answer.status
    for item in answer.output:
        for part in getattr(item, "summary", []) + item.content:
            end = "refusal" if part.type == "refusal" else end
            texts[item.type] += part.refusal if part.type == "refusal" else part.text
    if is_stream:
        deltas = [event.delta for event in events if event.type.endswith(".delta")]
        assert "".join(deltas) == texts["reasoning"] + texts["message"]
    end = answer.incomplete_details.reason if answer.incomplete_details else end
    usage = answer.usage
    cache = [usage.input_tokens_details.cached_tokens, usage.input_tokens_details.cache_write_tokens]
    tokens = [usage.input_tokens, *cache, usage.output_tokens, usage.output_tokens_details.reasoning_tokens]
    return read(texts["message"], texts["reasoning"], end, tokens)


def messages(prompt, is_stream):
    request = {
        "model": "claude-opus-4-7",
        "max_tokens": 100,
        "messages": [{"role": "user", "content": prompt}],
        "thinking": {"type": "adaptive", "display": "summarized"},
        "output_config": {"effort": "low"},
    }
    if is_stream:
        with ANTHROPIC.messages.stream(**request) as stream:
            answer = stream.get_final_message()
    else:
        answer = ANTHROPIC.messages.create(**request)
    assert all(block.signature for block in answer.content if block.type == "thinking")
    text = "".join(block.text for block in answer.content if block.type == "text")
    reasoning = "".join(block.thinking for block in answer.content if block.type == "thinking")
    usage = answer.usage
    cache = [usage.cache_read_input_tokens, usage.cache_creation_input_tokens]
    output = [usage.output_tokens, usage.output_tokens_details.thinking_tokens]
    return read(text, reasoning, answer.stop_reason, [usage.input_tokens + sum(cache), *cache, *output])


def outcome(api, prompt, is_stream):
    try:
        return api(prompt, is_stream)
    except (openai.APIResponseValidationError, anthropic.APIResponseValidationError):
        raise
    except openai.APIError as error:
        return f"{type(error).__name__} {error.code}"
    except anthropic.APIStatusError as error:
        return f"{type(error).__name__} {error.body['error']['type']}"


found = {
    api.__name__: [[outcome(api, prompt, is_stream) for is_stream in (False, True)] for prompt in sys.argv[2:]]
    for api in (chat, completions, responses, messages)
}
json.dump(found, sys.stdout)
