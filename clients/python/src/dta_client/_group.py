"""Asks the members of a group at once, and continues as soon as enough have answered.

A call that nobody waits for any more is late. It continues in the background, so a member that hangs or lies is found
out. To keep late calls from piling up, a member that is behind with them is asked only when it is needed.
"""

import atexit
import os
import time
from collections.abc import Callable, Iterable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from datetime import date
from functools import partial
from typing import Any, Protocol

from ._config import Group
from ._dial import begin
from ._dta import Dta
from ._errors import Refused, Unverified

# How long a healthy member may lag behind the others, in seconds.
_GRACE = 0.3
# How long the other members get once a revocation is in effect. Each must write it to disk and have its HSM sign.
_FOR_THE_REST = 2
# With this many late calls, a member is asked only if the others take long.
_MANY_LATE = 8
# With this many, it is asked only if the others fail.
_MOST_LATE = 64
_LAGS = "has not answered yet"

# The late calls of all clients in this process.
_late: dict[Future[Any], Dta] = {}


def _settle() -> None:
    """Lets healthy members finish, so that no thread is stopped inside OpenSSL or while it writes a file."""
    wait(_late.copy(), _GRACE)


atexit.register(_settle)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_settle, after_in_child=_late.clear)


class Combiner[T, Whole](Protocol):
    """Verifies answers, which costs less for several at once. Both methods raise `Unverified` for a wrong one."""

    def combine(self, answers: dict[Dta, T], /) -> Whole: ...

    def check(self, dta: Dta, answer: T, /) -> None: ...


class Members:
    def __init__(self, group: Group, dtas: list[Dta]) -> None:
        self._group, self._dtas = group, dtas
        # Why each member's last call failed.
        self._troubles: dict[Dta, str | None] = dict.fromkeys(dtas)

    def troubles(self) -> dict[str, str]:
        # Calls that become late meanwhile do not count, or a busy client would always find some.
        late = {call: dta for call, dta in _late.copy().items() if dta in self._dtas}
        lagging = {late[call] for call in wait(late, _GRACE).not_done}
        return {dta.name: self._troubles[dta] or _LAGS for dta in self._dtas if dta in lagging or self._troubles[dta]}

    def first[T](self, call: Callable[[Dta], T], wants_spares: bool) -> dict[Dta, T]:
        """The answers of the first t parties.

        A caller that cannot check the answers `wants_spares`, and waits a moment for the other members.
        """
        calls: dict[Dta, Future[T]] = {}
        try:
            good = self._await_enough(calls, call, lambda _: False)
            if wants_spares:
                wait(calls.values(), _GRACE)
                good, _, _ = self._outcomes(calls)
            return good
        finally:
            _abandon(calls)

    def first_combined[T, Whole](
        self, call: Callable[[Dta], T], is_revoked: Callable[[T], bool], combiner: Combiner[T, Whole]
    ) -> Whole:
        """Combines the first t parties' answers that prove right, or fewer if one of them `is_revoked`."""
        calls: dict[Dta, Future[T]] = {}
        verified: dict[Dta, T] = {}
        try:
            while True:
                answers = self._await_enough(calls, call, is_revoked)
                try:
                    whole = combiner.combine(answers)
                except Unverified as error:
                    [wrong] = [dta for dta in answers if dta.name == error.dta]
                    self._troubles[wrong] = _reason(wrong, error)
                    calls[wrong] = Future()
                    calls[wrong].set_exception(error)
                else:
                    verified = answers
                    return whole
        finally:
            # A member whose answer was not needed must still be found out if it lies.
            _, failed, _ = self._outcomes(calls)
            unused = [dta for dta in calls if dta not in verified and dta not in failed]
            _abandon({dta: self._begin(lambda dta: combiner.check(dta, calls[dta].result()), dta) for dta in unused})

    def revoke(self, call: Callable[[Dta], date], on_lacking: Callable[[str, str], object] | None) -> date:
        calls = {dta: self._begin(call, dta) for dta in self._dtas}
        try:
            days, failed, running = self._outcomes(calls)
            while running and not self._in_force(days):
                wait(running.values(), None, FIRST_COMPLETED)
                days, failed, running = self._outcomes(calls)
            wait(running.values(), _FOR_THE_REST)
        finally:
            _abandon(calls)
        days, failed, _ = self._outcomes(calls)
        for dta in self._dtas:
            if on_lacking and dta not in days:
                on_lacking(dta.name, _reason(dta, failed[dta]) if dta in failed else _LAGS)
        if day := self._in_force(days):
            return day
        raise _most_telling(failed.values())

    def _await_enough[T](
        self, calls: dict[Dta, Future[T]], call: Callable[[Dta], T], is_revoked: Callable[[T], bool]
    ) -> dict[Dta, T]:
        """Adds to `calls` as needed. Returns the answers once t parties have given one, or one `is_revoked`."""
        impatient = time.monotonic() + _GRACE
        while True:
            good, failed, running = self._outcomes(calls)
            if revoked := [error for error in failed.values() if says_revoked(error)]:
                raise revoked[0]
            if self._are_enough(good) or any(map(is_revoked, good.values())):
                return good
            if not self._are_enough(dta for dta in self._dtas if dta not in failed):
                raise _most_telling(failed.values())

            held = [dta for dta in self._dtas if dta not in calls]
            fit = [dta for dta in held if not self._is_behind(dta, time.monotonic() >= impatient)]
            for dta in fit if self._are_enough([*good, *running, *fit]) else held:
                calls[dta] = running[dta] = self._begin(call, dta)
            wait(running.values(), _GRACE, FIRST_COMPLETED)

    def _in_force(self, days: dict[Dta, date]) -> date | None:
        """A party refuses once all its machines do, and k - t + 1 parties that refuse leave fewer than t."""
        numbers = self._group.numbers
        parties = [[dta for dta in self._dtas if numbers[dta.name] == party] for party in set(numbers.values())]
        refusing = sorted(max(days[dta] for dta in party) for party in parties if all(dta in days for dta in party))
        return next(iter(refusing[len(parties) - self._group.threshold :]), None)

    def _is_behind(self, dta: Dta, is_impatient: bool) -> bool:
        """A member in trouble gets one call at a time, which finds out when it is back."""
        return _late_at(dta) >= (_MOST_LATE if is_impatient else 1 if self._troubles[dta] else _MANY_LATE)

    def _are_enough(self, dtas: Iterable[Dta]) -> bool:
        return len({self._group.numbers[dta.name] for dta in dtas}) >= self._group.threshold

    def _begin[T](self, call: Callable[[Dta], T], dta: Dta) -> Future[T]:
        return begin(partial(self._noted, call, dta))

    def _noted[T](self, call: Callable[[Dta], T], dta: Dta) -> T:
        try:
            answer = call(dta)
        except Exception as error:
            self._troubles[dta] = None if says_revoked(error) else _reason(dta, error)
            raise
        self._troubles[dta] = None
        return answer

    def _outcomes[T](
        self, calls: dict[Dta, Future[T]]
    ) -> tuple[dict[Dta, T], dict[Dta, BaseException], dict[Dta, Future[T]]]:
        """The answers, the errors and the calls that still run, each in the order of the file."""
        running = {dta: call for dta, call in calls.items() if not call.done()}
        ended = [dta for dta in self._dtas if dta in calls and dta not in running]
        failed = {dta: error for dta in ended if (error := calls[dta].exception())}
        return {dta: calls[dta].result() for dta in ended if dta not in failed}, failed, running


def _abandon[T](calls: dict[Dta, Future[T]]) -> None:
    for dta, call in calls.items():
        _late[call] = dta
        call.add_done_callback(lambda ended: _late.pop(ended, None))


def _late_at(dta: Dta) -> int:
    return sum(one is dta and not call.done() for call, one in _late.copy().items())


def says_revoked(error: BaseException) -> bool:
    return isinstance(error, Refused) and error.signed and error.type == "revoked"


def _most_telling(errors: Iterable[BaseException]) -> BaseException:
    """A refusal says more than a failure, because the others will probably refuse too."""
    return max(errors, key=lambda error: isinstance(error, Refused) and error.signed)


def _reason(dta: Dta, error: BaseException) -> str:
    return str(error).removeprefix(f"D-TA {dta.name}: ") or type(error).__name__
