"""Sends a large row to a service once, however many answers it has.

Each answer still has a request of its own, and with it its own host, timeout and retries. Whenever a service cannot
keep a row, the answer is sent with the whole row.
"""

from __future__ import annotations

import hashlib
import json
import threading
from collections.abc import Hashable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from ._errors import InvalidRequestError
from ._http import WAKE_INTERVAL_S, Check, Endpoint, is_transient

# Parsing a smaller row again costs less than another request.
UPLOAD_BYTES_MIN = 32 << 10
# The number of uploads that are remembered for each service.
UPLOADS_MAX = 1024
# The statuses of a proxy that does not forward `/rows`.
UNSUPPORTED = (403, 404, 405)
# The status of a service that no longer has a row.
ROW_UNKNOWN = 410


class SharedRow:
    """A row with its options, which is written as JSON once for all its answers. Threads may share it."""

    def __init__(self, row: Any, options: Mapping[str, Any]) -> None:
        self._fields = {**options, "row": row}
        self._of_answer = {name: self._fields.pop(name) for name in {"finish_reason"} & options.keys()}
        self._body = self._digest = b""
        self._lock = threading.Lock()

    @staticmethod
    def key(row: Any, options: Mapping[str, Any]) -> Hashable:
        """Identifies a row while it exists. Only strings are compared, since `==` takes 1 for 1.0 and for True."""
        parts = (row if type(row) is dict else {None: row}, options)
        return tuple(tuple((name, it if type(it) is str else id(it)) for name, it in part.items()) for part in parts)

    def request(self, answer: str) -> bytes | RowRequest:
        """Returns the request for an answer, which for a small row is simply its body."""
        of_answer = _encode({**self._of_answer, "answer": answer})
        with self._lock:
            self._body = self._body or _encode(self._fields)
            if len(self._body) < UPLOAD_BYTES_MIN:
                return _merge(self._body, of_answer)
            self._digest = self._digest or hashlib.sha256(self._body).digest()
        return RowRequest(self._body, self._digest, of_answer)


@dataclass
class _Upload:
    lock: threading.Lock = field(default_factory=threading.Lock)
    # The JSON object that stands for the row. It is None before the upload, and empty if the service refused the row.
    reference: bytes | None = None


@dataclass(frozen=True)
class RowRequest:
    """An answer to a large row. `row` and `answer` are JSON objects."""

    row: bytes
    digest: bytes
    answer: bytes

    def send(self, endpoint: Endpoint, check: Check) -> tuple[int, bytes]:
        """Returns the status and the body of the reply of `/judge`."""
        if len(endpoint.uploads) > UPLOADS_MAX:
            endpoint.uploads.clear()
        # The service may have dropped the row since an earlier upload, so there is a second try.
        for _ in range(2):
            upload = endpoint.uploads.setdefault(self.digest, _Upload())
            reference = self._reference(upload, endpoint, check)
            if not reference:
                break
            status, content = endpoint.request("POST", "/judge", _merge(reference, self.answer), check)
            if status != ROW_UNKNOWN:
                return status, content
            if endpoint.uploads.get(self.digest) is upload:
                endpoint.uploads.pop(self.digest, None)
        return endpoint.request("POST", "/judge", _merge(self.row, self.answer), check)

    def _reference(self, upload: _Upload, endpoint: Endpoint, check: Check) -> bytes | None:
        """Uploads the row, unless another thread has done so."""
        while not upload.lock.acquire(timeout=WAKE_INTERVAL_S):
            check()
        try:
            if upload.reference is None and endpoint.keeps_rows:
                status, content = endpoint.request("POST", "/rows", self.row, check)
                endpoint.keeps_rows = status not in UNSUPPORTED
                upload.reference = None if is_transient(status) else b""
                with suppress(ValueError, KeyError, TypeError):
                    upload.reference = _encode({"row_id": json.loads(content)["row_id"]})
            return upload.reference
        finally:
            upload.lock.release()


def _merge(first: bytes, second: bytes) -> bytes:
    """Joins two JSON objects that are not empty."""
    return b",".join((first[:-1], second[1:]))


def _encode(fields: Mapping[str, Any]) -> bytes:
    try:
        return json.dumps(fields, default=to_plain).encode()
    except (TypeError, ValueError) as error:
        raise InvalidRequestError(f"the request cannot be written as JSON: {error}") from error


def to_plain(value: Any) -> Any:
    """Converts the values that `datasets`, pandas and numpy put into rows, and that JSON lacks."""
    if isinstance(value, Mapping):
        return dict(value)
    for method in ("to_dict", "tolist", "isoformat"):
        if hasattr(value, method):
            return getattr(value, method)()
    raise TypeError(f"it contains a value of the type `{type(value).__name__}`")
