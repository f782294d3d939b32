// The form for the name and password of a user.

import { BASE, call } from "./api.js";
import { fill, h } from "./dom.js";
import { errorNotice, field, form, input } from "./widgets.js";

/** @param {() => void} done Runs after the login. */
export function loginForm(done = () => location.reload()) {
  const user = input("", { class: false, autocomplete: "username", required: true });
  const password = h("input", { type: "password", autocomplete: "current-password" });
  const problem = h("div", "slot");
  const submit = async () => {
    try {
      await call("login", { user: user.value, password: password.value });
      done();
    } catch (error) {
      fill(problem, errorNotice(error));
      password.select();
    }
  };
  user.autofocus = true;
  return h("main", "login", form("card padded stack", submit,
    h("img", { src: `${BASE}icon.svg`, alt: "", width: 40, height: 40 }),
    h("div", {}, h("h1", {}, "Log in to Quorate"), h("p", "muted", "This cluster needs a user.")),
    field("User", user),
    field("Password", password),
    problem,
    h("button", "button primary", "Log in")));
}
