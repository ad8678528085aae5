"""An application on Authlib. Its page is what /userinfo says."""

import os
from pathlib import Path

from authlib.integrations.flask_client import OAuth
from flask import Flask, url_for

app = Flask(__name__)
app.secret_key = os.urandom(32)
login = OAuth(app).register(
    "login",
    client_id="my-app",
    client_secret=Path("secret").read_text(),
    server_metadata_url=os.environ["ISSUER"] + "/.well-known/openid-configuration",
    client_kwargs={"scope": "openid email", "code_challenge_method": "S256"},
)


@app.get("/")
def start():
    return login.authorize_redirect(url_for("callback", _external=True))


@app.get("/oauth2/callback")
def callback():
    subject = login.authorize_access_token()["userinfo"]["sub"]
    info = login.userinfo()
    assert info["sub"] == subject
    return info


app.run(port=int(os.environ["PORT"]))
