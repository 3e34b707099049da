// Renders random lists into one element. Returns the rounds in which it differs from a fresh one, or loses the focus.
() => {
  let seed = 1;
  const below = (limit) => (seed = (seed * 48271) % 2147483647) % limit;
  const list = document.body.appendChild(make("div", ""));
  const faults = [];

  for (let round = 0; round < 2000; round += 1) {
    const items = Array.from({ length: below(8) }, () => ({
      key: String(below(6)),
      text: `${below(3)} of ${below(3)}`,
    }));
    const build = () => items.map(({ key, text }) => keyed(key, make("button", text < "1" ? "low" : "", text)));
    const focused = list.children[below(8)];
    focused?.focus();
    const sameKey = [...list.children].filter((child) => child.dataset.key === focused?.dataset.key);
    const isKept = focused && items.filter(({ key }) => key === focused.dataset.key).length >= sameKey.length;

    render(list, ...build());
    if (!list.isEqualNode(make("div", "", ...build()))) faults.push(`round ${round} differs`);
    if (isKept && document.activeElement !== focused) faults.push(`round ${round} loses the focus`);
  }
  return faults;
};
