"""A method whose calls all outlast its client's timeout. It hides errors, and would ask anew after a restart."""

import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

import openai

client = openai.OpenAI(timeout=4, max_retries=0)
chat, responses = client.chat.completions, client.responses


def messages(name):
    return [{"role": "user", "content": f"{name} {os.getpid()}"}]


def whole():
    return chat.create(model="m", messages=messages("whole")).choices[0].message.content


def streamed():
    chunks = chat.create(model="m", messages=messages("streamed"), stream=True)
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


def response():
    return responses.create(model="m", input=messages("response")).output_text


def refused():
    try:
        return chat.create(model="m", messages=messages("refused"))
    except openai.BadRequestError as error:
        return error.code


with contextlib.suppress(openai.APIError), ThreadPoolExecutor(4) as pool:
    refusal, *answers = pool.map(lambda ask: ask(), [refused, whole, streamed, response])
    assert refusal == "context_length_exceeded", refusal
    assert len(set(answers)) == 1, answers
    print(answers[0])
