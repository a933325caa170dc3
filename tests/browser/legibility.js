/** Measures whether every label of a figure can be read, and every button can be hit. */

export const SIZES = [
  { width: 390, height: 664 },
  { width: 1280, height: 720 },
  { width: 1440, height: 900 },
];

/** Runs in the page: those of these buttons that are in view, but whose centre belongs to something else. */
export function covered(buttons) {
  function isInView(button, x, y) {
    for (let ancestor = button.parentElement; ancestor; ancestor = ancestor.parentElement) {
      const { left, right, top, bottom } = ancestor.getBoundingClientRect();
      const scrolls = getComputedStyle(ancestor).overflowY === 'auto';
      if (scrolls && (x < left || x > right || y < top || y > bottom)) return false;
    }
    return button.checkVisibility({ visibilityProperty: true }) && x < innerWidth && y < innerHeight;
  }

  const nameOf = (element) => element?.ariaLabel ?? element?.textContent.trim().slice(0, 30);
  return buttons.flatMap((button) => {
    const { left, top, width, height } = button.getBoundingClientRect();
    const x = left + width / 2;
    const y = top + height / 2;
    const found = document.elementFromPoint(x, y);
    if (!isInView(button, x, y) || button.contains(found)) return [];
    return `“${nameOf(button)}” is under ${found?.localName} “${nameOf(found)}”`;
  });
}

/** Runs in the page: the texts below these elements that are smaller than 11 px, cut off, or covered. */
export function illegible(roots) {
  const SOLID = '.box, .client, .crown, .notes small, .message:not(.routine)';
  const isShown = (element) => element.checkVisibility({ visibilityProperty: true, opacityProperty: true });
  const overlap = (a, b) =>
    Math.min(
      Math.min(a.right, b.right) - Math.max(a.left, b.left),
      Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top),
    );

  function labelsOf(root) {
    const labels = [];
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    const range = new Range();

    while (walker.nextNode()) {
      const text = walker.currentNode.data.trim();
      const element = walker.currentNode.parentElement;
      if (!text || !isShown(element) || element.closest('.unseen, .handle, title, option')) continue;
      const size = parseFloat(getComputedStyle(element).fontSize) * (element.getScreenCTM?.().a ?? 1);
      range.selectNodeContents(walker.currentNode);
      if (element.style.rotate) {
        // The box around a slanted label has empty corners, so only the square in its middle counts.
        const { x, y, width, height } = range.getBoundingClientRect();
        const left = x + (width - size) / 2;
        const top = y + (height - size) / 2;
        labels.push({ text, element, size, left, right: left + size, top, bottom: top + size });
        continue;
      }

      // A line is higher than its letters.
      for (const { left, right, top, bottom } of range.getClientRects())
        if (right - left > 1)
          labels.push({ text, element, size, left, right, top: top + 0.2 * size, bottom: bottom - 0.2 * size });
    }
    return labels;
  }

  /** The whole figure and a time line may scroll, but nothing else may hide a part of a label. */
  function isCutOff({ element, left, right, top, bottom }) {
    for (let ancestor = element; !ancestor.matches('.screen, .ending'); ancestor = ancestor.parentElement) {
      const box = ancestor.getBoundingClientRect();
      const isTimeLine = ancestor.closest('.space_time');
      if (getComputedStyle(ancestor).overflow === 'visible' && !ancestor.matches('.client, .box, td > div')) continue;
      if (left < box.left - 1 || right > box.right + 1) return true;
      if (!isTimeLine && (top < box.top - 1 || bottom > box.bottom + 1)) return true;
    }
    const section = element.closest('.reader > section')?.getBoundingClientRect();
    return left < Math.max(0, section?.left ?? 0) || right > Math.min(innerWidth, section?.right ?? Infinity);
  }

  return roots.flatMap((root) => {
    const hasScrolled = ({ element, top }) => top < element.closest('.space_time div div')?.getBoundingClientRect().top;
    const labels = labelsOf(root).filter((label) => !hasScrolled(label));
    const solids = [...root.querySelectorAll(SOLID)].filter(isShown);
    const name =
      root.closest('.figure')?.querySelector('[data-figure]').dataset.figure ?? location.hash.replace(/=.*/, '');
    const problems = labels.flatMap((label) => {
      const other = labels.find((candidate) => candidate.element !== label.element && overlap(candidate, label) > 1);
      const solid = solids.find(
        (candidate) => !candidate.contains(label.element) && overlap(candidate.getBoundingClientRect(), label) > 2,
      );
      return [
        label.size < 10.95 && `has ${label.size.toFixed(1)} px`,
        isCutOff(label) && 'is cut off',
        other && `overlaps “${other.text}”`,
        solid && !label.element.closest('.message') && `is under ${solid.classList[0]} ${solid.classList[1]}`,
      ].flatMap((problem) => (problem ? `${name}: “${label.text.slice(0, 30)}” ${problem}` : []));
    });
    return [...new Set(problems)];
  });
}
