"""Lets httpx, on which OpenAI's client is built, start although it cannot use the SOCKS proxy in the environment.

A new httpx client prepares every proxy, even if it will only call hosts in `NO_PROXY`, such as a method's endpoint. That
fails without the package `socksio`, and for a scheme such as `socks4`. This module postpones the error until a request
needs the proxy. Removing the variables instead would let the method's other traffic bypass the proxy.
"""

from __future__ import annotations

import sys
from importlib.machinery import ModuleSpec, PathFinder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from typing import Any

CLIENT_MODULES = ("httpx._client", "httpx2._client")


def postpone_proxy_errors(module: Any) -> None:
    """Changes the module that defines the clients of httpx."""

    class FailingTransport(module.BaseTransport, module.AsyncBaseTransport):
        def __init__(self, error: Exception) -> None:
            self.error = error

        def handle_request(self, _request: object) -> None:
            raise self.error

        async def handle_async_request(self, _request: object) -> None:
            raise self.error

    class LenientProxy(module.Proxy):
        def __init__(self, *args: object, **options: object) -> None:
            try:
                super().__init__(*args, **options)
            except ValueError as error:
                self.error = error

    def lenient(create_transport: Callable[..., object]) -> Callable[..., object]:
        def create(client: object, proxy: Any, *args: object, **options: object) -> object:
            if hasattr(proxy, "error"):
                return FailingTransport(proxy.error)
            try:
                return create_transport(client, proxy, *args, **options)
            except ImportError as error:
                return FailingTransport(error)

        return create

    for client_type in (module.Client, module.AsyncClient):
        client_type._init_proxy_transport = lenient(client_type._init_proxy_transport)
    module.Proxy = LenientProxy


class ClientFinder:
    """Changes httpx when the method imports it, so that other methods do not wait for that import."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name in CLIENT_MODULES else None
        if spec is None:
            return None

        loader: Any = spec.loader
        execute = loader.exec_module

        def execute_and_change(module: Any) -> None:
            execute(module)
            # A version with other internals is left as it is.
            if module.__name__ == name and hasattr(getattr(module, "Client", None), "_init_proxy_transport"):
                postpone_proxy_errors(module)

        loader.exec_module = execute_and_change
        return spec


sys.meta_path.insert(0, ClientFinder)
