/** In another page, a scene tells itself: it stops at each moment for as long as its text takes to read. */

import type { App } from "./app.js";

const PER_LETTER = 55;
const INTERVAL = 250;

export function tell(app: App): void {
  const { player, lesson } = app;
  const texts = lesson?.text.moments ?? [];
  let rested = 0;
  setInterval(() => {
    if (player.isPlaying || player.isHeld) {
      rested = 0;
      return;
    }
    rested += INTERVAL;
    const { moment: at = 0 } = app;
    const isLast = at === texts.length - 1;
    if (!isLast && rested > 1500 + (texts[at]?.length ?? 0) * PER_LETTER) player.play();
  }, INTERVAL);
}
