// An application on openid-client. Its page is what /userinfo says.
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import * as oidc from 'openid-client';

const { ISSUER, PORT } = process.env;
const config = await oidc.discovery(
  new URL(ISSUER),
  'my-app',
  {},
  oidc.ClientSecretBasic(readFileSync('secret', 'utf8')),
);
oidc.enableNonRepudiationChecks(config);
const [verifier, state, nonce] = [oidc.randomPKCECodeVerifier(), oidc.randomState(), oidc.randomNonce()];
const redirect_uri = `http://localhost:${PORT}/oauth2/callback`;
const pkce = { code_challenge: await oidc.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' };

createServer(async ({ url }, reply) => {
  if (url === '/') {
    const location = oidc.buildAuthorizationUrl(config, {
      redirect_uri,
      scope: 'openid email',
      state,
      nonce,
      max_age: 600,
      ...pkce,
    });
    return reply.writeHead(303, { location: location.href }).end();
  }
  const checks = { pkceCodeVerifier: verifier, expectedState: state, expectedNonce: nonce, maxAge: 600 };
  const tokens = await oidc.authorizationCodeGrant(config, new URL(url, redirect_uri), checks);
  reply.end(JSON.stringify(await oidc.fetchUserInfo(config, tokens.access_token, tokens.claims().sub)));
}).listen(PORT, '127.0.0.1');
