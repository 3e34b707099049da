// Returns the faults of the page's layout: short words that are broken, labels beyond the map, and sideways scrolling.
() => {
  const faults = [];

  const texts = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
  while (texts.nextNode()) {
    for (const word of texts.currentNode.data.matchAll(/\S+/g)) {
      const range = document.createRange();
      range.setStart(texts.currentNode, word.index);
      range.setEnd(texts.currentNode, word.index + word[0].length);
      const lines = new Set([...range.getClientRects()].map(({ top }) => top));
      if (lines.size > 1 && word[0].length <= 21) faults.push(`broken: ${word[0]}`);
    }
  }

  const map = document.getElementById("map").getBoundingClientRect();
  for (const label of document.querySelectorAll("#map text")) {
    const { left, right, top, bottom } = label.getBoundingClientRect();
    const isInside = left >= map.left && right <= map.right && top >= map.top && bottom <= map.bottom;
    if (label.textContent && !isInside) faults.push(`clipped: ${label.textContent}`);
  }

  for (const area of document.querySelectorAll("html, section, .scroll")) {
    if (area.scrollWidth > area.clientWidth) faults.push(`scrolls sideways: ${area.closest("section")?.id ?? "page"}`);
  }
  return faults;
};
