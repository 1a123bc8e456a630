"""Imitates other people's computers, and runs the manual's first steps, a crash, a cluster, a Java client and librdkafka on each.

Each step has its own namespaces, which reach nothing outside, and runs the statically linked binary, as the packages have it. Further steps count
name lookups and syncs, connect from containers and from the LAN, and put the data on file systems like those of Windows and macOS. Needs root."""

import argparse
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from checks.platforms.computers import addresses, computer, conditions, doors, file_systems, first_use, java_library, neighbours, programs, restarts, syncs, wsl
from rig import add_option, libraries, network, software
from rig.steps import run_steps, select_names, total


def options(parser: argparse.ArgumentParser) -> None:
    add_option.quick(parser, "only the computers that combine conditions, without FUSE and the Java library")
    add_option.step(parser, "--scenario")


def prepare(_: argparse.Namespace) -> None:
    software.need_linux("namespaces")
    software.need("ip", "kcat", "strace", "curl")
    if reason := network.missing():
        raise software.Missing(reason)
    programs.java_client()
    programs.nss_myhostname()


def chosen_steps(arguments: argparse.Namespace) -> dict[str, Callable]:
    computers = dict(conditions.COMBINED)
    others = addresses.STEPS + neighbours.STEPS + syncs.STEPS + wsl.STEPS
    if not arguments.quick:
        computers |= {condition.__name__: [condition] for condition in conditions.ALL}
        others += doors.STEPS + restarts.STEPS + file_systems.STEPS + java_library.STEPS
    steps = {f"first_use_with_{name}": partial(first_use.run, its_conditions) for name, its_conditions in computers.items()}
    steps |= {step.__name__: step for step in others}
    return {name: steps[name] for name in select_names(list(steps), arguments.step)}


def run(arguments: argparse.Namespace) -> tuple[int, ...]:
    steps = chosen_steps(arguments)
    prepare(arguments)
    # A computer cannot download anything.
    if any(step in file_systems.STEPS for step in steps.values()):
        programs.shared_folder()
    if any(step in restarts.STEPS for step in steps.values()):
        restarts.PRODUCERS()
    if any(step in java_library.STEPS for step in steps.values()):
        libraries.java_class_path()

    def run_one(name: str) -> tuple[int, ...]:
        isolated = partial(computer.run_on_new_computer, steps[name])
        isolated.__name__ = name
        return run_steps([isolated], binary)

    # The steps mostly wait, and share no port.
    with programs.static_binary() as binary, ThreadPoolExecutor(3) as pool:
        return total(pool.map(run_one, steps))
