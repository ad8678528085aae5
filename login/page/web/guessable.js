// The PINs that a thief would try first. The list is short, since each refused PIN makes the others easier to guess.

const RUNS = ['01234567890', '02468', '13579'];
/** Lines and crosses on a key pad, and a few favourites. Each also counts backwards. */
const PATTERNS = ['2580', '1379', '1004', '5683', '147258', '147852', '123654', '159753', '159357', '789456', '456123', '741852', '258456', '102030', '147369', '010203', '14725836'];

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
    PATTERNS.includes(pin) ||
    PATTERNS.includes(reversed(pin))
  );
}
