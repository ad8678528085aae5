"""Two APIs behind Authlib's resource protector. Each has a path that asks the login, and one that does not."""

import os
import subprocess
from pathlib import Path
from typing import Any

import requests
from authlib.integrations.flask_oauth2 import ResourceProtector
from authlib.integrations.requests_client import OAuth2Session
from authlib.oauth2.rfc7662 import IntrospectTokenValidator
from authlib.oauth2.rfc9068 import JWTBearerTokenValidator
from flask import Flask

LOGIN = requests.get(os.environ["ISSUER"] + "/.well-known/openid-configuration").json()


def session(name: str, **more: str) -> OAuth2Session:
    return OAuth2Session(name, Path(f"{name}.secret").read_text(), **more)


class Asking(IntrospectTokenValidator):
    def __init__(self, name: str) -> None:
        super().__init__()
        self.session = session(name)

    def introspect_token(self, token_string: str) -> dict[str, Any]:
        reply = self.session.introspect_token(LOGIN["introspection_endpoint"], token_string)
        reply.raise_for_status()
        return reply.json()


class Offline(JWTBearerTokenValidator):
    def __init__(self, name: str) -> None:
        super().__init__(LOGIN["issuer"], f"https://{name}.example")

    def get_jwks(self) -> dict[str, Any]:
        return requests.get(LOGIN["jwks_uri"]).json()


app = Flask(__name__)
paths: list[str] = []
for api in ["orders", "stock"]:
    for validator in [Asking, Offline]:
        protector, path = ResourceProtector(), f"/{api}/{validator.__name__}"
        protector.register_token_validator(validator(api))
        app.add_url_rule(path, path, protector()(lambda: "served"))
        paths.append(path)


def statuses(token: str) -> list[int]:
    headers = {"Authorization": f"Bearer {token}"}
    return [app.test_client().get(path, headers=headers).status_code for path in paths]


shop = session("shop", redirect_uri="https://shop.example/cb")
alice = shop.fetch_token(LOGIN["token_endpoint"], authorization_response=os.environ["CALLBACK"])
service = session("nightly").fetch_token(LOGIN["token_endpoint"], grant_type="client_credentials")
assert statuses(alice["access_token"]) == [200, 200, 401, 401]
assert statuses(service["access_token"]) == [200, 200, 401, 401]
assert statuses(alice["id_token"]) == [401] * 4
subprocess.run([os.environ["DTA"], "user", "revoke", "alice", "--all"], check=True)
assert statuses(alice["access_token"]) == [401, 200, 401, 401]
