// Brings the page to life.

import { compose } from "./composer.js";
import { onTokenWanted } from "./server.js";
import { show } from "./submission.js";
import { follow, made } from "./videos.js";

onTokenWanted((refused) => new Promise((resolve) => {
  const form = document.getElementById("token");
  const secret = document.getElementById("secret");
  show(document.getElementById("token-error"), refused ? "This token is not valid: it may be mistyped, revoked or expired." : ""); // the server speaks to programs
  form.hidden = false;
  secret.focus();
  form.onsubmit = (event) => {
    event.preventDefault();
    form.hidden = true;
    resolve(secret.value.trim());
    secret.value = "";
    document.getElementById("prompt").focus();
  };
}));

compose(made);
follow();
