"""A method that uses OpenAI's clients although `ALL_PROXY` names a SOCKS proxy at a closed port."""

import asyncio
import json
import os
import sys

import openai

assert os.environ["ALL_PROXY"].startswith("socks")
request = {"model": json.load(sys.stdin)["model"], "messages": [{"role": "user", "content": "Double it."}]}

# Only 127.0.0.1 is exempt from the proxy, so the same endpoint must be out of reach under another name.
by_name = os.environ["OPENAI_BASE_URL"].replace("127.0.0.1", "localhost")
try:
    openai.OpenAI(base_url=by_name, max_retries=0).chat.completions.create(**request)
except (openai.APIConnectionError, ImportError, ValueError):
    pass
else:
    sys.exit("a request has bypassed the proxy")

asyncio.run(openai.AsyncOpenAI().chat.completions.create(**request))
print(openai.OpenAI().chat.completions.create(**request).choices[0].message.content)
