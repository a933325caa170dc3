/** Tests where servers and clients stand. */
import { expect, test } from 'vitest';
import { CLIENT_RADIUS, distance, layOut } from './layout';

test.each([
  { x: 320, y: 150 },
  { x: 390, y: 290 },
  { x: 980, y: 620 },
])('no discs overlap on a stage of $x by $y pixels', (pixels) => {
  for (let count = 2; count <= 9; count += 1) {
    for (let home = 0; home < count; home += 1) {
      const { servers, clients, radius } = layOut(pixels, count, [home, (home + 1) % count]);
      const discs = [...servers.map((at) => ({ at, radius })), ...clients.map((at) => ({ at, radius: CLIENT_RADIUS }))];
      const gaps = discs.flatMap((a, index) =>
        discs.slice(0, index).map((b) => distance(a.at, b.at) - a.radius - b.radius),
      );
      expect(Math.min(...gaps), `${count} servers, a client at ${home}`).toBeGreaterThan(0);
    }
  }
});
