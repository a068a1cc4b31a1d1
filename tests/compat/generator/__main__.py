"""Prints Rust that uses every public item of some crates, in each way that a user can.

The lines compile with those crates, and with later ones unless these break their users.
What cannot be expressed is listed in comments at the top.
Hidden items are left out, unless they are in a `compat` module or were recorded earlier.
"""

import argparse
import json
import re
import sys
from pathlib import Path

from data import check_type, same_type
from functions import check_constant, check_function
from program import Program, helpers
from rustdoc import Definition, GeneratorError, Workspace
from syntax import Generics, Writer, foreign_path
from traits import check_impl, check_trait


def check_item(program: Program, workspace: Workspace, definition: Definition) -> None:
    paths = workspace.paths[definition]
    item = workspace.items.get(definition)
    for path in paths:
        with program.about(path):
            # A function may have the name of a module.
            suffix = "::{self as _}" if definition.kind == "module" else " as _"
            if item and item.kind == "module" and not item.inner["items"]:
                program.keep_if_true(f"use {path}{suffix};", otherwise="only rustdoc has it")
            else:
                program.require(f"use {path}{suffix};")
    if not item:
        check_foreign_item(program, definition, paths)
        return
    writer = Writer(workspace, item.crate)
    if item.kind in ("function", "constant", "static"):
        check = check_function if item.kind == "function" else check_constant
        for path in paths:
            with program.about(path):
                check(program, writer, item, path, Generics())
        return
    with program.about(paths[0]):
        if item.kind in ("struct", "enum", "type_alias"):
            check_type(program, writer, item, paths)
        elif item.kind == "trait":
            check_trait(program, writer, item, paths)
        elif item.kind == "macro":
            program.omit("the input that the macro accepts")
        elif item.kind not in ("module", "variant"):
            raise GeneratorError(f"{paths[0]} is a {item.kind}, for which there is no check")


def check_foreign_item(program: Program, definition: Definition, paths: list[str]) -> None:
    """Checks that a re-export still is the item of the dependency."""
    original = foreign_path(definition)
    for path in paths:
        with program.about(path):
            if definition.kind == "trait":
                program.require(
                    f"fn check<T: {original}>() {{ fn needs<T: {path}>() {{}} needs::<T>() }}"
                )
            elif definition.kind in ("struct", "enum", "type_alias"):
                program.require(same_type(Generics(), path, original))
            else:
                program.omit(f"that it is {original}")


def rustc_arguments(messages: Path) -> list[str]:
    """Returns the arguments that give rustc the libraries which Cargo has reported."""
    libraries: dict[str, Path] = {}
    folders: set[Path] = set()
    for line in messages.read_text().splitlines():
        message = json.loads(line)
        for file in map(Path, message.get("filenames", [])):
            folders.add(file.parent)
            # Libraries that only macros and build scripts use are also compiled to an rlib.
            if file.suffix == ".rmeta" and len(message["filenames"]) == 1:
                libraries[message["target"]["name"]] = file
    externs = [f"--extern={name}={file}" for name, file in libraries.items()]
    return externs + [f"-Ldependency={folder}" for folder in sorted(folders)]


def main() -> None:
    parser = argparse.ArgumentParser(prog="generator", description=__doc__)
    parser.add_argument(
        "--rustdoc",
        type=Path,
        nargs="+",
        required=True,
        help="the rustdoc JSON of the crates, and of those whose items they export",
    )
    parser.add_argument(
        "--libraries",
        type=Path,
        required=True,
        help="the JSON messages of a run of Cargo that has checked the crates",
    )
    parser.add_argument(
        "--promised", nargs="+", required=True, help="the crates, as Rust names them"
    )
    parser.add_argument(
        "--recorded", type=Path, nargs="+", required=True, help="the programs of earlier versions"
    )
    options = parser.parse_args()

    earlier = "\n".join(file.read_text() for file in options.recorded)
    recorded = set(re.findall(r"^ */\* (.+?) \*/", earlier, re.MULTILINE))
    workspace = Workspace(options.rustdoc, options.promised, recorded)
    program = Program()
    for definition in workspace.paths:
        check_item(program, workspace, definition)
    for impl in workspace.impls():
        check_impl(program, workspace, impl)
    lines = program.compile(rustc_arguments(options.libraries))
    omissions = [f"// Not checked: {omission}" for omission in sorted(program.omissions)]
    print("\n".join([*omissions, "", *helpers(), "", *lines]))


if __name__ == "__main__":
    try:
        main()
    except GeneratorError as error:
        sys.exit(f"error: {error}")
