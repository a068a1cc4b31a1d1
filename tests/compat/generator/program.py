"""The program that is generated: lines of Rust, of which the compiler chooses some."""

import json
import subprocess
import tempfile
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from rustdoc import GeneratorError, Json
from syntax import Generics, Unnameable, tupled

MAX_ARGUMENTS = 12


@dataclass
class Check:
    """One line of the program, so that the compiler's message shows the whole use of an item."""

    # The first that compiles is taken.
    candidates: list[str]
    # What to list if none compiles: rustdoc does not say, for example, which futures are `Send`.
    # Without it, the check must compile.
    omission: str | None


class Program:
    """Collects the checks, and what cannot be checked."""

    def __init__(self) -> None:
        self.checks: dict[str, list[Check]] = {}
        self.omissions: set[str] = set()
        self._subject = ""

    @contextmanager
    def about(self, subject: str) -> Generator[None]:
        """Names the item of the checks in the block. An unnameable type ends the block."""
        outer = self._subject
        self._subject = subject
        try:
            yield
        except Unnameable as name:
            self.omit(f"users cannot name {name}")
        finally:
            self._subject = outer

    def require(self, code: str) -> None:
        self._add([code], None)

    def keep_if_true(self, *candidates: str, otherwise: str) -> None:
        self._add(list(candidates), f"{self._subject}: {otherwise}")

    def omit(self, reason: str) -> None:
        self.omissions.add(f"{self._subject}: {reason}")

    def _add(self, candidates: list[str], omission: str | None) -> None:
        lines = [f"/* {self._subject} */ const _: () = {{ {code} }};" for code in candidates]
        self.checks.setdefault(self._subject, []).append(Check(lines, omission))

    def compile(self, rustc_arguments: list[str]) -> list[str]:
        """Returns the lines that hold for the release."""
        # The order of rustdoc's index differs from run to run.
        checks = [
            check
            for subject in sorted(self.checks)
            for check in sorted(self.checks[subject], key=lambda check: check.candidates)
        ]
        while True:
            lines = [check.candidates[0] for check in checks]
            errors = _errors(lines, rustc_arguments)
            if not errors:
                return list(dict.fromkeys(lines))
            fatal = [text for at, text in errors.items() if not checks[at].omission]
            if fatal:
                raise GeneratorError("the release does not compile these uses:\n" + "".join(fatal))
            for at in errors:
                check = checks[at]
                check.candidates.pop(0)
                if check.omission and not check.candidates:
                    self.omissions.add(check.omission)
            checks = [check for check in checks if check.candidates]


def function(generics: Generics, inputs: str, body: str, output: str = "") -> str:
    """Returns a function that is compiled, but never called."""
    arrow = f" -> {output}" if output else ""
    return f"fn check{generics.parameters}({inputs}){arrow}{generics.where} {{ {body} }}"


def implements(generics: Generics, implementor: str, bounds: str) -> str:
    """Returns items that compile if the type has the bounds."""
    trait = f"trait Check{generics.parameters}: {bounds}{generics.where} {{}}"
    header = f"impl{generics.parameters} Check{generics.arguments} for {implementor}"
    return f"{trait} {header}{generics.where} {{}}"


def helpers() -> list[str]:
    """Returns the definitions that the checks use."""
    lines = [
        "fn any<T>() -> T { unreachable!() }",
        "fn is_send(_: impl Send) {}",
        "fn is_sync(_: impl Sync) {}",
        "fn is_unpin(_: impl Unpin) {}",
        "// Neither the arguments in a tuple nor a wrapped result are coerced to another type.",
        "struct Returns<T>(T);",
    ]
    for count in range(MAX_ARGUMENTS + 1):
        types = [f"A{at}" for at in range(count)]
        values = ", ".join(f"arguments.{at}" for at in range(count))
        lines.append(
            f"fn call{count}<{', '.join([*types, 'R'])}>(arguments: {tupled(types)}, "
            f"function: impl FnOnce({', '.join(types)}) -> R) -> Returns<R> "
            f"{{ Returns(function({values})) }}"
        )
    return lines


def _errors(lines: list[str], rustc_arguments: list[str]) -> dict[int, str]:
    """Returns the compiler's errors by the index of their line."""
    head = helpers()
    with tempfile.TemporaryDirectory() as folder:
        source = Path(folder, "api.rs")
        source.write_text("\n".join(head + lines))
        command = ["rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", "-Awarnings"]
        command += ["--error-format=json", "--out-dir", folder, *rustc_arguments, str(source)]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
    errors: dict[int, str] = {}
    for line in result.stderr.splitlines():
        message: Json = json.loads(line) if line.startswith("{") else {"spans": []}
        for span in message["spans"]:
            at = span["line_start"] - 1 - len(head)
            if span["is_primary"] and span["file_name"] == str(source) and at >= 0:
                errors.setdefault(at, message["rendered"])
    if result.returncode != 0 and not errors:
        raise GeneratorError(f"rustc fails:\n{result.stderr}")
    return errors
