// Connects the controls, and starts reading from the agent.

/** Time between two checks for readings that have become stale, in milliseconds. */
const TICK = 1000;

function drawPage() {
  drawHeadline();
  drawSections();
}

/**
 * Shows the round-trip times from another member.
 * @param {string} id
 */
function chooseOrigin(id) {
  chosenOrigin = id;
  membership.refresh();
}

document.addEventListener("click", ({ target }) => {
  const id = /** @type {Element} */ (target).closest("[data-origin]")?.getAttribute("data-origin");
  if (id) chooseOrigin(id);
});
the("origin").addEventListener("change", () => chooseOrigin(the("origin").value));
the("find").addEventListener("input", () => changed(membership));
the("data-events").addEventListener("toggle", () => changed(stream));
the("pause").addEventListener("click", () => render(the("pause"), log.togglePause() ? "Resume" : "Pause"));
the("sign-in").addEventListener("click", () => location.reload());
addEventListener("resize", () => changed(membership));
document.addEventListener("visibilitychange", () => {
  if (document.hidden) return;
  // The user may have signed in from another tab.
  isSignedOut = false;
  drawPage();
});

setInterval(() => document.hidden || drawPage(), TICK);
drawPage();
stream.run();
for (const source of Source.all) source.run();
