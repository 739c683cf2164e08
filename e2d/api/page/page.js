
// Keeps the status page current, and copies commands. Only what differs is changed, so the
// focus, a selection and an open list stay.
"use strict";

function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName || old.id !== fresh.id) return old.replaceWith(fresh);
  if (!old.attributes) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const name of old.getAttributeNames()) {
    const isOwn = name === "open" || name === "data-copied";
    if (!isOwn && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const before = [...old.childNodes], after = [...fresh.childNodes];
  after.forEach((child, n) => (before[n] ? patch(before[n], child) : old.append(child)));
  before.slice(after.length).forEach((child) => child.remove());
}

async function refresh() {
  const byId = (id) => document.getElementById(id);
  try {
    const options = { headers: { Accept: "text/html" }, signal: AbortSignal.timeout(5000) };
    const answer = await fetch("", options);
    const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
    // A proxy may answer in e2d's place, with an error or a form to log in.
    if (!fresh.querySelector("#page #verdict")) throw new Error("not the status page");
    const style = (page) => page.getElementById("sheet").textContent;
    if (style(fresh) !== style(document)) location.reload(); // e2d was upgraded
    patch(byId("page"), fresh.getElementById("page"));
    document.title = fresh.title;
    byId("lost").hidden = true;
  } catch {
    byId("lost-since").textContent = byId("at").textContent;
    document.title = "e2d does not answer";
    byId("lost").hidden = false;
  }
  document.body.classList.toggle("lost", !byId("lost").hidden);
  setTimeout(refresh, 2500);
}

// navigator.clipboard exists only with HTTPS or on loopback. If even this way fails, the
// command stays selected.
function copy({ target }) {
  if (!target.matches(".command button")) return;
  getSelection().selectAllChildren(target.previousElementSibling);
  if (!document.execCommand("copy")) return;
  target.dataset.copied = "";
  setTimeout(() => delete target.dataset.copied, 1500);
}

document.addEventListener("click", copy);
if (document.getElementById("verdict")) setTimeout(refresh, 1000);
