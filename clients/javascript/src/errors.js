// The client's errors. No message contains a share.

/** customer.toml, or a file that it names, cannot be used. */
export class ConfigError extends Error {
  name = 'ConfigError';
}

/** A call to the D-TA named in `dta` failed. */
export class DtaError extends Error {
  /** @param {string} dta @param {string} message */
  constructor(dta, message) {
    super(`D-TA ${dta}: ${message}`);
    this.name = new.target.name;
    this.dta = dta;
  }
}

/** No connection, or no answer in time. */
export class Unavailable extends DtaError {}

/** The reply failed verification. None of it was used. */
export class Unverified extends DtaError {}

/** A problem document; `type` is a name from docs/reference/problems.md. Act on it only if it is `signed`. */
export class Refused extends DtaError {
  /**
   * @param {string} dta
   * @param {{type: string, detail: string, status: number, retry_after?: number, requested_from?: string}} problem
   * @param {boolean} signed
   */
  constructor(dta, problem, signed) {
    const type = problem.type.replace('/problems/', '');
    super(dta, type === 'sealed' ? 'it is locked until its holders unlock it' : `${type}: ${problem.detail}`);
    this.type = type;
    this.status = problem.status;
    this.retryAfter = Math.max(0, Number(problem.retry_after) || 0);
    this.signed = signed;
    /** With `revoked`: the future day that the revocation named. */
    this.requestedFrom = problem.requested_from;
  }
}

/** A login server has refused a device's message. The device may be shown `reason`, `triesLeft` and the message. */
export class LoginRefused extends Error {
  name = 'LoginRefused';
  /**
   * The device, if it is known.
   * @type {string | undefined}
   */
  identity;
  /**
   * The device's user, if known. Anybody can send a device's identity, so never show this to the sender.
   * @type {string | undefined}
   */
  user;

  /**
   * @param {'malformed' | 'unknown-device' | 'revoked' | 'expired' | 'bad-signature' | 'bad-proof' | 'wrong-pin' | 'locked' | 'key-changed'} reason
   * @param {string} message
   * @param {number} [triesLeft] Given with `wrong-pin`. At 0 the device is locked.
   */
  constructor(reason, message, triesLeft) {
    super(message);
    this.reason = reason;
    this.triesLeft = triesLeft;

    // A site may send the whole error to the browser as JSON.
    Object.defineProperties(this, { identity: { enumerable: false }, user: { enumerable: false } });
  }
}

/** @param {unknown} error @returns {string} */
export function reason(error) {
  // JSON.parse quotes the invalid text in its error message.
  if (error instanceof SyntaxError) return 'it is not JSON';
  if (error instanceof AggregateError) return error.errors.map(reason).join(', ');
  return error instanceof Error ? error.message : String(error);
}
