// The PINs that a thief would try first. The list is short, since each refused PIN makes the others easier to guess.

const RUNS = ['01234567890', '02468', '13579'];
/** Two of these make a PIN of lines on a key pad. Each also counts backwards, as do the next. */
const LINES = ['123', '456', '789', '147', '258', '369', '159', '357'];
/** Other shapes, and a few favourites. */
const PATTERNS = ['1470', '2580', '3690', '7410', '1379', '1004', '5683', '102030', '142536', '010203', '14725836'];

/** @param {string} digits */
const reversed = (digits) => [...digits].reverse().join('');

/** @param {string} digits */
const isRun = (digits) => RUNS.some((run) => run.includes(digits) || run.includes(reversed(digits)));

/** @param {string} pin */
export function isGuessable(pin) {
  const half = pin.slice(0, pin.length / 2);
  const block = pin.match(/^(\d+?)\1+$/)?.[1];
  return (
    isRun(pin) ||
    // 000000, 121212, 123123
    (block !== undefined && (block.length <= 2 || isRun(block))) ||
    // 112233, 111222
    (/^((\d)\2+)+$/.test(pin) && isRun(pin.replace(/(\d)\1+/g, '$1'))) ||
    // 123321
    (pin === half + reversed(half) && isRun(half)) ||
    /^(19[3-9]|20[0-3])\d$/.test(pin) ||
    (pin.length === 6 &&
      [half, pin.slice(3)].every((part) => LINES.includes(part) || LINES.includes(reversed(part)))) ||
    PATTERNS.includes(pin) ||
    PATTERNS.includes(reversed(pin))
  );
}
