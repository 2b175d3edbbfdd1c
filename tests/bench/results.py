# SPDX-License-Identifier: Apache-2.0
"""The benchmark's samples, and the JSON file in which several calls collect them."""

import dataclasses
import json
import pathlib
from collections.abc import Sequence
from typing import NamedTuple, Self

Figures = dict[str, float]


class TaskResult(NamedTuple):
    task: str
    figures: Figures
    failure: str = ""


@dataclasses.dataclass
class Sample:
    """One measurement of one server. `failure` says why the server did not carry the load."""

    group: str
    server: str
    parameters: dict[str, int]
    figures: Figures
    failure: str = ""
    task: str = ""  # Only in a group that has tasks.


@dataclasses.dataclass(frozen=True)
class Setup:
    """The conditions that all samples of a file share."""

    keyway: str  # The release and the commit.
    build: str
    etcd: str
    machine: str
    is_quick: bool = False


@dataclasses.dataclass
class Results:
    setup: Setup
    fsync_us: list[float]  # The median and the p99, at the first call.
    samples: list[Sample] = dataclasses.field(default_factory=list)

    @classmethod
    def load(cls, path: pathlib.Path) -> Self:
        try:
            document = json.loads(path.read_text())
            samples = [Sample(**sample) for sample in document["samples"]]
            return cls(Setup(**document["setup"]), document["fsync_us"], samples)
        except (KeyError, TypeError, ValueError) as error:
            raise ValueError(
                f"{path} has no results of this benchmark ({error!r}). Delete it, or pass another --results."
            ) from error

    def save(self, path: pathlib.Path) -> None:
        temporary = path.with_name(f"{path.name}.new")
        temporary.write_text(json.dumps(dataclasses.asdict(self), indent=1) + "\n")
        temporary.replace(path)

    def check_setup(self, setup: Setup) -> None:
        """Raises ValueError unless samples that are taken with `setup` may join these."""
        for name, saved in dataclasses.asdict(self.setup).items():
            if saved != getattr(setup, name):
                raise ValueError(
                    f"the saved results have {name} = {saved!r}, but this run has {getattr(setup, name)!r}. "
                    "Delete their file, or pass another --results."
                )

    def select(self, group: str, server: str | None = None) -> list[Sample]:
        return [one for one in self.samples if one.group == group and server in (None, one.server)]

    def discard(self, group: str, server: str) -> None:
        self.samples = [one for one in self.samples if (one.group, one.server) != (group, server)]

    def discard_tasks(
        self, group: str, server: str, parameters: dict[str, int], tasks: Sequence[str]
    ) -> None:
        """Keeps the samples of other tasks, sizes and kinds of traffic."""
        self.samples = [
            one
            for one in self.samples
            if (one.group, one.server, one.parameters) != (group, server, parameters) or one.task not in tasks
        ]

    def add(self, sample: Sample) -> None:
        """Also discards the group's samples with other parameters, which a table must not compare with this one."""
        self.samples = [
            one for one in self.samples if one.group != sample.group or one.parameters == sample.parameters
        ]
        self.samples.append(sample)
