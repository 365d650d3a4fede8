// Signing in and out, and whose videos the page shows.

import { connection } from "./connection.js";
import { watchAgent } from "./heartbeat.js";
import { ask, hurry, insist, onTokenRefused } from "./server.js";
import { show } from "./submission.js";
import { restart, token } from "./token.js";
import { sentence } from "./words.js";

const identityPath = "/v1/console/identity";
const refusedKey = "gangd-token-refused"; // carries the reason for a sign-out across the restart
const invalidToken = "This token is not valid: it may be mistyped, revoked or expired.";

const form = document.getElementById("token");
const secret = document.getElementById("secret");
const account = document.getElementById("account");

/** Waits for a token that may use videos, and returns its description. From then on, a refusal restarts the page. */
export async function signIn() {
  account.querySelector("button").addEventListener("click", signOut);
  let { identity, problem } = await identify();
  if (sessionStorage.getItem(refusedKey)) {
    sessionStorage.removeItem(refusedKey);
    problem ||= invalidToken;
  }
  while (!identity || whyNoVideos(identity)) {
    showAccount(identity);
    token.set(await askForToken(identity ? whyNoVideos(identity) : problem));
    ({ identity, problem } = await identify());
  }
  showAccount(identity);
  onTokenRefused(() => {
    sessionStorage.setItem(refusedKey, "true");
    signOut();
  });
  watchAgent(checkToken, (responding) => {
    connection.setResponding(responding);
    if (responding) {
      hurry();
    }
  });
  return identity;
}

function signOut() {
  token.clear();
  restart();
}

/** Returns the description of the tab's token, or else the problem with it. It forgets a token that is not valid. */
async function identify() {
  try {
    return { identity: await insist(() => ask("GET", identityPath), { tries: Infinity, waiting: connection.failed }) };
  } catch (err) {
    if (err.status !== 401) {
      return { problem: sentence(err.message) };
    }
    const problem = token.get() ? invalidToken : "";
    token.clear();
    return { problem };
  } finally {
    connection.restored();
  }
}

/** A token that cannot use videos is kept until another is entered, because the console may use it. */
function whyNoVideos({ role, scope }) {
  if (role === "viewer") {
    return "A viewer's token cannot see or create videos. Enter a tenant's or an operator's token.";
  }
  return scope === "gangs" ? "This token has the scope “gangs”. Enter one that may use videos." : "";
}

function askForToken(problem) {
  show(document.getElementById("token-error"), problem);
  form.hidden = false;
  secret.focus();
  return new Promise((resolve) => {
    form.onsubmit = (event) => {
      event.preventDefault();
      resolve(secret.value.trim());
      form.reset();
      form.hidden = true;
    };
  });
}

/** Without authentication there is no account: the identity has no ID. */
function showAccount(identity) {
  account.hidden = !identity?.id;
  if (identity) {
    const { role, tenant } = identity;
    const holder = { operator: "Operator, all tenants", viewer: "Viewer" }[role];
    account.querySelector("span").textContent = holder ?? `Tenant ${tenant}`;
  }
}

/** Notices a revocation within seconds, although an idle list is requested less often. Returns whether the server responded. */
async function checkToken() {
  try {
    await ask("GET", identityPath);
    return true;
  } catch (err) {
    if (err.status === 403) {
      restart();
    }
    return err.status > 0;
  }
}
