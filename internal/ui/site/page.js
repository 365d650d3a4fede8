// Starts the video page once it has a token that may use it.

import { compose, edit, rejected } from "./composer.js";
import { hurry } from "./server.js";
import { signIn } from "./session.js";
import { follow, made } from "./videos.js";

document.querySelector("#connection button").addEventListener("click", hurry);
const identity = await signIn();
compose(made);
follow({ showsTenants: Boolean(identity.id) && identity.role === "operator", edit, rejected });
