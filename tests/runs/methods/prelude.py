"""The beginning of the methods that the tests write. It uses only the standard library, which starts quickly."""

import json
import os
import sys
import urllib.error
import urllib.request

problem = json.load(sys.stdin)


def post(path, body, key=os.environ["OPENAI_API_KEY"], timeout=300):
    url = os.environ["OPENAI_BASE_URL"] + path
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Authorization": f"Bearer {key}"})
    try:
        with urllib.request.urlopen(request, timeout=timeout) as reply:
            return json.load(reply)
    except urllib.error.HTTPError as error:
        return json.load(error)["error"]["code"]


def chat(prompt, timeout=300, **fields):
    body = {"model": problem["model"], "messages": [{"role": "user", "content": prompt}], **fields}
    return post("/chat/completions", body, timeout=timeout)


def ask(prompt, **fields):
    return chat(prompt, **fields)["choices"][0]["message"]["content"]


def is_first_time(name):
    """Whether no attempt has called this with the same name before."""
    try:
        open(f"{name}.seen", "x").close()
    except FileExistsError:
        return False
    return True


def observe(value):
    """Leaves a value for the test to check."""
    with open("observed.jsonl", "a") as file:
        file.write(json.dumps(value) + "\n")
