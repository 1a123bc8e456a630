"""Gives the sides slices of the same load by turns, so that the machine's noise meets them all."""

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from bench import neighbours
from bench.brokers import Brokers
from bench.figures import Result, Sample, jit_share
from bench.session import Session

# Fewer have no quartiles to speak of.
MIN_ROUNDS = 5
# Kafka is warm when its JIT compiler has had at most this share of its CPU time, over so many slices.
WARM_JIT_SHARE = 0.02
WARM_SLICES = 40
MAX_WARM_UP_SECONDS = 240
# The warm-up leaves this for each side in each round.
TURN_SECONDS = 1
# Between two builds of Ottla, only the client needs it.
CLIENT_WARM_UP_SECONDS = 2
IDLE_SECONDS = 1


@dataclass(frozen=True)
class Plan:
    rounds: int
    # By `time.monotonic`. The warm-up is cut short to meet it, and then the rounds.
    deadline: float = math.inf
    accepts_neighbours: bool = False


def alternate(sides: Sequence[Callable[[], Sample]], plan: Plan) -> Result:
    """A round that other processes have disturbed is repeated. Steal time is only recorded."""
    rounds: list[list[Sample]] = []
    disturbed = 0
    required = min(MIN_ROUNDS, plan.rounds)
    whole = neighbours.Neighbours()
    while len(rounds) < required or (len(rounds) < plan.rounds and time.monotonic() < plan.deadline):
        watch = neighbours.Neighbours()
        order = [(len(rounds) + turn) % len(sides) for turn in range(len(sides))]
        samples = {side: sides[side]() for side in order}
        if plan.accepts_neighbours or watch.share() <= neighbours.DISTURBED:
            rounds.append([samples[side] for side in range(len(sides))])
            continue
        disturbed += 1
        if disturbed > plan.rounds:
            raise RuntimeError(f"other processes disturbed {disturbed} rounds; {whole.advice()}")
    return Result(rounds, whole.steal(), disturbed)


def warm_up(session: Session, deadline: float) -> None:
    seconds = MAX_WARM_UP_SECONDS if session.brokers.is_kafka else CLIENT_WARM_UP_SECONDS
    end = min(time.monotonic() + seconds, deadline)
    samples: list[Sample] = []
    with session.brokers.compiling_on_all_cores():
        while time.monotonic() < end:
            session.make_room()
            samples.append(session.run())
            if len(samples) >= WARM_SLICES and jit_share(samples[-WARM_SLICES:]) <= WARM_JIT_SHARE:
                break


def idle_shares(sides: Sequence[Brokers]) -> list[float]:
    """The part of a core that each side uses without a load, and so also within its slices."""
    before = [side.cpu_seconds() - side.jit_seconds() for side in sides]
    time.sleep(IDLE_SECONDS)
    return [max(0, side.cpu_seconds() - side.jit_seconds() - earlier) / IDLE_SECONDS for side, earlier in zip(sides, before)]


def compare(sessions: Sequence[Session], plan: Plan) -> Result:
    for session in sessions:
        session.open()
    begun = time.monotonic()
    for session in reversed(sessions):
        warm_up(session, plan.deadline - plan.rounds * len(sessions) * TURN_SECONDS)
    warm_up_seconds = time.monotonic() - begun
    result = alternate([session.measure for session in sessions], plan)
    result.warm_up_seconds = warm_up_seconds
    result.idle = idle_shares([session.brokers for session in sessions])
    for session in sessions:
        session.close()
    return result
