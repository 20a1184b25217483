"""The reasons why an answer gets no verdict."""

from __future__ import annotations


class JudgeError(Exception):
    """The answer has no verdict. This says nothing about whether the answer is right."""

    # The place of the answer in its batch.
    _index = 0


# This is never a `TimeoutError`, because verl turns that exception into a reward of 0.
class InfrastructureError(JudgeError):
    """The service or its sandbox failed, or the call reached its timeout. Another call may succeed."""


class InvalidRequestError(JudgeError, ValueError):
    """The row, an option or the credential is invalid. The same call would fail again."""

    # The field of the request that the service has refused, if it has named one.
    _field: str | None = None
