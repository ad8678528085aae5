"""A server and two clients on the MCP SDK, for login/page/tests/mcp.js.

The arguments are `server URL`, `redirect-uri`, `person URL CLIENT_ID` or `service URL CLIENT_ID SECRET`.
"""

import asyncio
import os
import sys
from urllib.parse import urlsplit

import httpx2
import jwt
from mcp import Client
from mcp.client.oauth import (
    BrowserAuth,
    ClientCredentialsAuth,
    RegisteredClient,
    ServerSettings,
    issuer_hash,
)
from mcp.client.streamable_http import streamable_http_client
from mcp.server import MCPServer
from mcp.server.auth.middleware.auth_context import get_access_token
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings

ISSUER, SCOPES = os.environ["ISSUER"], ["tools:call"]


class Verifier:
    """Checks an access token offline. The SDK leaves that to its user, and checks only the scopes itself."""

    def __init__(self, url: str) -> None:
        self.url, self.keys = url, jwt.PyJWKClient(f"{ISSUER}/jwks")

    async def verify_token(self, token: str) -> AccessToken | None:
        try:
            key = self.keys.get_signing_key_from_jwt(token)
            claims = jwt.decode(token, key, ["RS256"], issuer=ISSUER, audience=self.url)
        except jwt.PyJWTError:
            return None
        scopes = claims.get("scope", "").split()
        return AccessToken(token=token, client_id=claims["client_id"], scopes=scopes, subject=claims["sub"])


def serve(url: str) -> None:
    settings = AuthSettings.model_validate(
        {"issuer_url": ISSUER, "resource_server_url": url, "required_scopes": SCOPES, "validate_token_resource": False}
    )
    server = MCPServer("tools", token_verifier=Verifier(url), auth=settings)

    @server.tool()
    def whoami() -> str:
        token = get_access_token()
        assert token
        return f"{token.subject} through {token.client_id} with {' '.join(token.scopes)}"

    server.run("streamable-http", host="127.0.0.1", port=urlsplit(url).port or 80)


async def call(url: str, auth: httpx2.Auth) -> None:
    """Prints the tool's answer, or the error with which the SDK gives up."""
    try:
        async with httpx2.AsyncClient(auth=auth) as http, Client(streamable_http_client(url, http_client=http)) as mcp:
            print((await mcp.call_tool("whoami")).structured_content["result"])
    except Exception as error:  # noqa: BLE001 (the SDK wraps its errors in groups of several kinds)
        print(repr(error))


async def show(link: str) -> None:
    print(link, flush=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["server", url]:
            serve(url)
        case ["redirect-uri"]:
            print(f"http://127.0.0.1/{issuer_hash(ISSUER)}/callback")
        case ["person", url, client_id]:
            known = {url: ServerSettings(client=RegisteredClient(issuer=ISSUER, client_id=client_id))}
            asyncio.run(call(url, BrowserAuth(client_id, server_settings=known, open_url=show)))
        case ["service", url, client_id, secret]:
            auth = ClientCredentialsAuth(url, issuer=ISSUER, client_id=client_id, client_secret=secret, scopes=SCOPES)
            asyncio.run(call(url, auth))
        case _:
            sys.exit(__doc__)
